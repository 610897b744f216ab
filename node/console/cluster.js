// @ts-check
// The page's copy of the cluster state, which is refreshed regardless of the open view.

import { Refusal, read } from "./api.js";
import { poll } from "./poll.js";
import { merged, withStart } from "./series.js";

const STATUS_MS = 2000;
const NODES_MS = 10000;

/**
 * @typedef {object} About a node's own report, or its last one if it is unreachable
 * @property {import("./answers.js").Status} [status]
 * @property {import("./answers.js").Series} [series]
 * @property {import("./series.js").History} [history]
 * @property {import("./series.js").Start[]} [starts] oldest first
 * @property {string} [error] why the node cannot be queried now
 */

export const cluster = {
  /** @type {import("./answers.js").Status | null} from the node that served this page */
  status: null,
  /** @type {import("./answers.js").Problems | null} */
  problems: null,
  /** @type {Refusal | null} why the problems cannot be read */
  problemsFailure: null,
  /** When the node that served this page last responded. */
  heardAt: Date.now(),
  /** @type {Refusal | null} why the status cannot be read */
  failure: null,
  /** @type {Map<number, About>} every member, by id */
  nodes: new Map(),
};

/** @type {Set<() => void>} */
const watchers = new Set();

/**
 * @param {() => void} show called now, and whenever the state changes
 * @param {AbortSignal} signal unsubscribes
 */
export function watch(show, signal) {
  watchers.add(show);
  signal.addEventListener("abort", () => watchers.delete(show));
  show();
}

/** @type {Promise<void>} resolves after the first attempt to read the host names */
export const hostsRead = new Promise((done) =>
  watchers.add(() => (cluster.problems ?? cluster.problemsFailure ?? cluster.failure) && done()),
);

const tell = () => watchers.forEach((show) => show());

/** @param {unknown} error */
const refusal = (error) => {
  if (error instanceof Refusal) return error;
  throw error;
};

async function readStatus() {
  try {
    cluster.status = await read("/v1/status");
    cluster.heardAt = Date.now();
    cluster.failure = null;
  } catch (error) {
    cluster.failure = refusal(error);
    return tell();
  }
  tell();
  try {
    cluster.problems = await read("/v1/problems");
    cluster.problemsFailure = null;
  } catch (error) {
    cluster.problemsFailure = refusal(error);
  }
  tell();
}

/** @param {number} id */
async function readNode(id) {
  const about = /** @type {About} */ (cluster.nodes.get(id));
  try {
    about.status = await read("/v1/status", { node: id });
    delete about.error;
    const series = await read("/v1/series", { node: id });
    about.series = series;
    about.history = merged(about.history, series);
    about.starts = withStart(about.starts, series);
  } catch (error) {
    const why = refusal(error);
    // A token may lack some permissions, which says nothing about the node's health.
    if (!why.denied) about.error = why.message;
  }
}

async function readNodes() {
  /** @type {import("./answers.js").Status | null} */
  const status = cluster.status ?? (await read("/v1/status").catch(() => null));
  const { nodes = [], gateways = [] } = status ?? {};
  const members = [...nodes, ...gateways].map(({ id }) => id);
  // A node that has just started does not know the others yet.
  if (members.length === 0) return;
  const silent = nodes.filter(({ up }) => !up).map(({ id }) => id);
  cluster.nodes = new Map(members.map((id) => [id, cluster.nodes.get(id) ?? {}]));
  await Promise.all(members.filter((id) => !silent.includes(id)).map(readNode));
  tell();
}

/** @param {AbortSignal} signal stops the polling, which runs only while a view needs it */
export const watchNodes = (signal) => poll(NODES_MS, readNodes, signal);

/** Starts polling the cluster status for the lifetime of the page. */
export const begin = () => poll(STATUS_MS, readStatus, new AbortController().signal);

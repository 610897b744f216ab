// @ts-check
// The Clients view: slow consumers and recent rejections, collected from every node.

import { read } from "./api.js";
import { cluster } from "./cluster.js";
import { element, note, section } from "./dom.js";
import { identityLink, namespaceLink, socketLink } from "./links.js";
import { nodeName, shortName, withHostNames } from "./names.js";
import { keep } from "./poll.js";
import { table } from "./table.js";
import { time } from "./words.js";

const EVERY_MS = 5000;
const REFUSED_SHOWN = 100;

/** @typedef {import("./answers.js").Refused & {node: number}} Refused */
/** @typedef {import("./answers.js").Slow & {node: number}} Slow */

/**
 * Queries every reachable node. Returns the merged items and a message for each failed node.
 *
 * @param {string} path
 * @param {string} key the name of the list in the response
 * @param {import("./api.js").Query} [query]
 */
async function everywhere(path, key, query = {}) {
  /** @type {import("./answers.js").Status} */
  const { nodes, gateways } = cluster.status ?? (await read("/v1/status"));
  const members = [...nodes.filter(({ up }) => up), ...gateways];
  const answers = await Promise.allSettled(
    members.map(({ id }) => read(path, { ...query, node: id })),
  );
  const failures = answers.flatMap((answer, index) =>
    answer.status === "rejected"
      ? [`${nodeName(members[index].id)}: ${withHostNames(answer.reason.message)}`]
      : [],
  );
  const items = answers.flatMap((answer, index) =>
    answer.status === "fulfilled"
      ? answer.value[key].map((/** @type {object} */ item) => ({
          ...item,
          node: members[index].id,
        }))
      : [],
  );
  return { items, failures };
}

/** @type {import("./table.js").Column<Slow>[]} */
const SLOW = [
  ["Socket", ({ namespace, socket, identity }) => socketLink(namespace, socket, identity), "name"],
  ["Namespace", ({ namespace }) => namespaceLink(namespace)],
  ["Node", ({ node }) => shortName(node)],
  ["Delivered up to", ({ delivered }) => element("code", {}, delivered)],
];

/** @param {Refused} refused */
function who({ namespace, identity, socket }) {
  if (namespace === null || (identity === null && socket === null)) return identity ?? "–";
  if (socket) return socketLink(namespace, socket, identity);
  return identity && identityLink(namespace, identity);
}

/** @param {string} text */
const small = (text) => element("small", {}, text);

/** @type {import("./table.js").Column<Refused>[]} */
const REFUSED = [
  ["Time", ({ at_ms: at }) => time(at), "name"],
  ["Type", ({ kind, event }) => (event ? `${kind} ${event}` : kind)],
  ["Client", who],
  ["Namespace", ({ namespace }) => (namespace === null ? "–" : namespaceLink(namespace))],
  ["Node", ({ node }) => shortName(node)],
  ["Reason", ({ code, message }) => element("span", {}, message, small(code)), "wide"],
];

/**
 * @template T
 * @param {string} title
 * @param {string} empty
 * @param {() => Promise<{items: T[], failures: string[]}>} ask
 * @param {(item: T) => string} key
 * @param {import("./table.js").Column<T>[]} columns
 * @param {AbortSignal} signal
 */
function listing(title, empty, ask, key, columns, signal) {
  const place = element("div", {});
  const show = (/** @type {{items: T[], failures: string[]}} */ { items, failures }) => [
    ...failures.map((failure) => note("away", `No data from ${failure}`)),
    items.length > 0 ? table(title, items, key, columns) : note("soft", empty),
  ];
  keep(place, EVERY_MS, ask, show, signal);
  return section(title, place);
}

/** @param {Refused} refused */
const keyOfRefused = ({ node, at_ms: at, code, identity, socket }) =>
  [node, at, code, socket ?? identity].join(" ");

async function refused() {
  const { items, failures } = await everywhere("/v1/refused", "refused", { limit: REFUSED_SHOWN });
  /** @type {Refused[]} */
  const newest = items.sort((a, b) => b.at_ms - a.at_ms).slice(0, REFUSED_SHOWN);
  return { items: newest, failures };
}

/**
 * @param {Element} place
 * @param {import("./links.js").Parameters} _parameters
 * @param {AbortSignal} signal
 */
export function showClients(place, _parameters, signal) {
  place.append(
    listing(
      "Slow clients",
      "No slow clients.",
      () => everywhere("/v1/slow", "slow"),
      ({ namespace, socket }) => `${namespace} ${socket}`,
      /** @type {import("./table.js").Column<Slow>[]} */ (SLOW),
      signal,
    ),
    listing("Recent rejections", "No rejections.", refused, keyOfRefused, REFUSED, signal),
  );
}

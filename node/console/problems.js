// @ts-check
// The banner that lists the cluster's problems, their remedies, and configuration warnings.

import { cluster } from "./cluster.js";
import { byId, element, patch } from "./dom.js";
import { nodeName } from "./names.js";
import { count, known, listed, several, time } from "./words.js";

const TITLE = "Roomcast console";

/** @typedef {import("./answers.js").Problem} Problem */

/** @returns {Problem[]} the page's own read errors */
function unreadable() {
  const { failure, status, heardAt, problemsFailure } = cluster;
  const problem = (/** @type {string} */ what, /** @type {string} */ help) => [
    /** @type {Problem} */ ({ level: "error", name: "Console", nodes: [], what, help, see: "" }),
  ];
  if (failure?.silent) {
    const name = status ? nodeName(status.node_id) : "the node";
    const past = status ? `The data shown is from ${time(heardAt)}. ` : "";
    return problem(
      `${name}, which serves this page, does not respond`,
      `${past}The page resumes automatically when the node is back. ` +
        "Until then, open the console of another node: /console on its API port.",
    );
  }
  const other = failure ?? problemsFailure;
  if (other?.denied) {
    const help = "Enter an API token with the scopes read and operate.";
    return problem(`the console may not read the cluster's problems: ${other.message}`, help);
  }
  return other ? problem("this node cannot list the cluster's problems", other.message) : [];
}

/** @param {number[]} nodes */
function reporters(nodes) {
  if (nodes.length === 0) return "";
  return `Reported by ${listed(nodes.map(nodeName))}.`;
}

/** @param {Problem} problem */
const isRootCause = (problem) => !known(problem.caused_by);

/** @param {Problem} problem */
const consequence = (problem) =>
  element(
    "li",
    { "data-key": problem.what },
    element("p", {}, problem.what),
    ...(problem.details ?? []).map((text) => element("small", {}, text)),
    element("small", {}, `See ${problem.see}`),
  );

/** @param {Problem[]} consequences collapsed until the operator opens them */
function folded(consequences) {
  if (consequences.length === 0) return null;
  const title = element("summary", {}, several(consequences.length, "consequence"));
  return element("details", {}, title, element("ol", {}, ...consequences.map(consequence)));
}

/** @param {Problem} problem a root cause */
function item(problem) {
  const { level, nodes, what, help, see } = problem;
  const all = cluster.problems?.problems ?? [];
  const consequences = all.filter((other) => all[other.caused_by ?? -1] === problem);
  const footer = [see && `See ${see}.`, reporters(nodes)].filter(Boolean).join(" ");
  return element(
    "li",
    { class: level, "data-key": what },
    element("strong", {}, element("b", {}, level.toUpperCase()), " ", what),
    ...(problem.details ?? []).map((text) => element("p", {}, text)),
    element("p", {}, help),
    footer && element("small", {}, footer),
    folded(consequences),
  );
}

/** As in `roomcast status`, configuration warnings do not count as problems. */
function configWarnings() {
  const all = cluster.problems?.config_warnings ?? [];
  if (all.length === 0) return null;
  const lines = all.map(({ text, nodes }) =>
    element("li", { "data-key": text }, text, element("small", {}, reporters(nodes))),
  );
  return element(
    "details",
    { class: "notices", "data-key": "notices", open: true },
    element("summary", { class: "away" }, several(all.length, "configuration warning")),
    element("ol", {}, ...lines),
  );
}

function summary() {
  const { nodes = [], gateways = [], groups = [] } = cluster.status ?? {};
  const sum = (/** @type {"connected" | "away"} */ what) =>
    groups.reduce((total, group) => total + group[what], 0);
  const parts = [
    several(nodes.length, "node"),
    gateways.length > 0 && several(gateways.length, "gateway"),
    several(sum("connected"), "socket"),
    sum("away") > 0 && `${count(sum("away"))} away`,
  ];
  return cluster.status ? parts.filter(Boolean).join(" · ") : "";
}

export function showProblems() {
  const all = [...unreadable(), ...(cluster.problems?.problems.filter(isRootCause) ?? [])];
  const calm = !all.length && cluster.problems && !cluster.problemsFailure && !cluster.failure;
  document.title = all.length > 0 ? `(${all.length}) ${all[0].what}` : TITLE;
  patch(byId("problems"), [
    calm && element("p", { class: "calm" }, "No problems found"),
    all.length > 0 && element("ul", {}, ...all.map(item)),
    configWarnings(),
  ]);
  // The summary changes with every connect, so screen readers do not announce it.
  byId("summary").textContent = summary();
}

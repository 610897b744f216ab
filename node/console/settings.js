// @ts-check
// The Settings view: the cluster settings in effect, and nodes whose configuration differs.

import { cluster, watch, watchNodes } from "./cluster.js";
import { element, note, patch } from "./dom.js";
import { nodeName } from "./names.js";
import { table } from "./table.js";
import { listed, time } from "./words.js";

/** @typedef {import("./answers.js").Setting & {differs: string[]}} Setting */

/** @returns {Setting[]} settings that differ on any node come first */
function settings() {
  const nodes = [...cluster.nodes].sort(([a], [b]) => a - b);
  const differing = (/** @type {string} */ key) =>
    nodes.flatMap(([id, { status }]) => {
      const here = status?.settings.find((setting) => setting.key === key)?.here ?? null;
      return here === null ? [] : [`${nodeName(id)} has ${here || "no value"}`];
    });
  const all = (cluster.status?.settings ?? []).map((one) => ({
    ...one,
    differs: differing(one.key),
  }));
  return all.sort((a, b) => Number(b.differs.length > 0) - Number(a.differs.length > 0));
}

/** @param {Setting} setting */
function changed({ node, since_ms: since }) {
  if (since === null) return "–";
  return node === null ? time(since) : `${time(since)}, by ${nodeName(node)}`;
}

/** @type {import("./table.js").Column<Setting>[]} */
const SETTING = [
  ["Setting", ({ key }) => element("code", {}, key), "name"],
  ["In effect", ({ value }) => element("b", {}, value || "–")],
  ["Changed", changed],
  [
    "Differing node configuration",
    ({ differs }) => differs.length > 0 && element("b", { class: "state away" }, listed(differs)),
    "wide",
  ],
];

/**
 * @param {Element} place
 * @param {import("./links.js").Parameters} _parameters
 * @param {AbortSignal} signal
 */
export function showSettings(place, _parameters, signal) {
  const content = element("section", {});
  place.append(content);
  const show = () => {
    const all = settings();
    patch(content, [
      element("h2", {}, "Cluster settings"),
      all.length > 0
        ? table("Settings", all, ({ key }) => key, SETTING)
        : note("soft", cluster.failure?.message ?? "This node has not joined the cluster yet."),
    ]);
  };
  watch(show, signal);
  watchNodes(signal);
}

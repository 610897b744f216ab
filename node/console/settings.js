// @ts-check
// The Settings view: each node's document and pending restart, and the cluster settings in effect.

import { cluster, watch, watchNodes } from "./cluster.js";
import { element, note, patch, section } from "./dom.js";
import { nodeName } from "./names.js";
import { table } from "./table.js";
import { listed, time } from "./words.js";

/** @typedef {import("./answers.js").Status} Status */
/** @typedef {import("./answers.js").Setting & {wanted: string | undefined}} Setting */

/** @param {string} words @param {string} remedy */
const warning = (words, remedy) =>
  element("span", {}, element("b", { class: "state away" }, words), element("small", {}, remedy));

/** @param {Status} status */
function version({ document, reason }) {
  if (!document) return warning("none", reason ?? "");
  if (document.problem !== null) return warning("none", document.problem);
  const words = `version ${document.version}`;
  const remedy = "encrypted with a secret that is no longer the first; run `roomcast apply`";
  return document.has_old_secret ? warning(words, remedy) : words;
}

/** @type {import("./table.js").Column<Status>[]} */
const NODE = [
  ["Node", ({ node_id: id }) => nodeName(id), "name"],
  ["In effect", version, "wide"],
  ["Applied", ({ document }) => (document?.problem === null ? time(document.applied_ms) : "–")],
  [
    "Local settings that wait for a restart",
    ({ awaiting_restart: keys = [] }) =>
      keys.length > 0 && element("b", { class: "state away" }, listed(keys)),
    "wide",
  ],
];

/** @param {Status} own the status of the node that serves the page, which is the newest */
function nodes(own) {
  const others = [...cluster.nodes].flatMap(([id, { status, error }]) =>
    status && !error && id !== own.node_id ? [status] : [],
  );
  return [own, ...others].sort((a, b) => a.node_id - b.node_id);
}

/** @param {Status} status @returns {Setting[]} pending limits come first */
function settings({ settings: all, document }) {
  const wanted = (/** @type {string} */ key) =>
    document?.pending.find((limit) => limit.key.replaceAll("-", "_") === key)?.wanted;
  const rows = all
    .map(({ key, value }) => ({ key: key.replaceAll("-", "_"), value }))
    .map((one) => ({ ...one, wanted: wanted(one.key) }));
  return rows.sort((a, b) => Number(b.wanted !== undefined) - Number(a.wanted !== undefined));
}

/** @type {import("./table.js").Column<Setting>[]} */
const SETTING = [
  ["Setting", ({ key }) => element("code", {}, key), "name"],
  ["In effect", ({ value }) => element("b", {}, value || "–")],
  [
    "Pending",
    ({ wanted }) => wanted !== undefined && warning(wanted, "run `roomcast config confirm`"),
    "wide",
  ],
];

/** @param {Status} status */
const sections = (status) => [
  section(
    "Document",
    table("Documents", nodes(status), ({ node_id: id }) => id, NODE),
  ),
  section(
    "Cluster settings",
    status.settings.length > 0
      ? table("Settings", settings(status), ({ key }) => key, SETTING)
      : note("soft", "This node has not joined the cluster yet."),
  ),
];

/**
 * @param {Element} place
 * @param {import("./links.js").Parameters} _parameters
 * @param {AbortSignal} signal
 */
export function showSettings(place, _parameters, signal) {
  const content = element("div", {});
  place.append(content);
  const unknown = () => section("Document", note("soft", cluster.failure?.message ?? "Loading…"));
  watch(() => patch(content, cluster.status ? sections(cluster.status) : [unknown()]), signal);
  watchNodes(signal);
}

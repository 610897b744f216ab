// @ts-check
// The tables of cluster members and of gateways, which only serve clients.

import { drain } from "./actions.js";
import { cluster } from "./cluster.js";
import { element, note, section } from "./dom.js";
import { nodeName, shortName, withHostNames } from "./names.js";
import { bar, isRecent, uptimeMs } from "./overview.js";
import { table } from "./table.js";
import { bytes, count, known, lasted, milliseconds, percent } from "./words.js";

// The memory bar warns from this fraction, the same threshold that the node uses.
const NEARLY_FULL = 0.9;
// Free disk space below this multiple of the reserve is highlighted.
const ROOMY = 2;
const NOT_CREATED =
  "This node has not joined a cluster yet. To create a new one, start all of its initial nodes " +
  "and run `roomcast apply --create`.";

/**
 * @typedef {object} Node
 * @property {number} id
 * @property {string} address
 * @property {import("./answers.js").Member | null} member null: a gateway
 * @property {import("./cluster.js").About} about
 */

/**
 * @param {"good" | "away" | "bad"} kind
 * @param {string} word
 * @param {string | null} [why]
 */
const state = (kind, word, why) =>
  element("span", {}, element("b", { class: `state ${kind}` }, word), small(why));

/** @param {import("./dom.js").Child} text */
const small = (text) => text && element("small", {}, text);

/** @param {Node} node */
function standing({ member, about }) {
  if (member && !member.up) {
    const silence = member.last_contact_ms;
    return state("bad", silence === null ? "down" : `down for ${lasted(silence)}`, member.error);
  }
  if (about.error) return state("away", "no data", withHostNames(about.error));
  if (about.status && !about.status.ready) return state("away", "not ready", about.status.reason);
  return state("good", "up", member?.votes === false ? "learner (no vote)" : null);
}

/** @param {Node} node */
function memory({ about }) {
  const { memory_bytes: used, memory_max_bytes: max } = about.series?.now ?? {};
  if (!used || !max || max > Number.MAX_SAFE_INTEGER) return bytes(used);
  return element("span", {}, bytes(used), small(`of ${bytes(max)}`), bar(used / max, NEARLY_FULL));
}

/** @param {Node} node */
function uptime({ about }) {
  const ms = uptimeMs(about);
  if (ms === null) return "–";
  return isRecent(ms) ? element("b", { class: "state away" }, lasted(ms)) : lasted(ms);
}

/** @param {Node} node */
function disk({ about }) {
  const now = about.series?.now;
  if (!now || !known(now.disk_free_bytes)) return "–";
  const [free, reserve] = [Number(now.disk_free_bytes), Number(now.disk_reserve_bytes)];
  const words = `${bytes(free)} free`;
  return element(
    "span",
    {},
    free < ROOMY * reserve ? element("b", { class: "state away" }, words) : words,
    small(`reserve ${bytes(reserve)}, log ${bytes(now.log_disk_bytes)}`),
  );
}

/** @param {Node} node */
function connections({ about }) {
  const now = about.series?.now;
  return now
    ? element("span", {}, count(now.sessions), small(`of ${count(now.sessions_max)}`))
    : "–";
}

/** @param {Node} node */
function processor({ about }) {
  const used = about.history?.values.cpu_percent?.at(-1);
  return known(used) ? element("span", {}, percent(used), small("of a core")) : "–";
}

/** @param {Node} node shows its longest round trip to a member */
function roundTrip({ id }) {
  const trips = cluster.problems?.round_trips.filter(({ from }) => from === id) ?? [];
  const longest = trips.sort((a, b) => b.ms - a.ms).at(0);
  if (!longest) return "–";
  const { to, ms, max_ms: max } = longest;
  const isSlow = max !== null && ms > max;
  const title = trips.map((trip) => `${milliseconds(trip.ms)} to node ${trip.to}`).join(", ");
  return element(
    "span",
    { title },
    isSlow ? element("b", { class: "state away" }, milliseconds(ms)) : milliseconds(ms),
    small(`to node ${to}${isSlow ? `, limit ${milliseconds(max)}` : ""}`),
  );
}

/** @param {Node} node */
const drainButton = ({ id, member }) =>
  member?.up !== false &&
  element(
    "button",
    { type: "button", "aria-label": `Drain ${nodeName(id)}…`, onclick: () => drain(id) },
    "Drain…",
  );

/** @type {import("./table.js").Column<Node>[]} */
const FIGURES = [
  ["State", standing, "two"],
  ["Uptime", uptime, "figure"],
  ["Connections", connections, "figure"],
  ["Memory", memory, "figure"],
  ["CPU", processor, "figure"],
  ["Round trip", roundTrip, "figure"],
];

/** @type {import("./table.js").Column<Node>[]} */
const PLACE = [
  ["Address", ({ address }) => element("code", { class: "address" }, address), "two"],
  ["Version", ({ about }) => about.status?.version ?? "–"],
  ["Zone", ({ about }) => about.status?.zone ?? "–"],
  ["", drainButton, "action"],
];

/** @param {Node} node the ID stays visible, because commands and server logs use it */
function label({ id }) {
  const text = shortName(id);
  return element("span", {}, text, !text.includes(String(id)) && small(`ID ${id}`));
}

/** @type {import("./table.js").Column<Node>[]} */
const MEMBER = [["Node", label, "numbered"], ...FIGURES, ["Disk", disk], ...PLACE];

/** @type {import("./table.js").Column<Node>[]} */
const GATEWAY = [["Gateway", label, "numbered wide"], ...FIGURES, ...PLACE];

/** @param {import("./answers.js").Status} status */
export function nodes(status) {
  const { nodes: members, gateways } = status;
  // For the node that serves the page, this status is newer than the polled one.
  const about = (/** @type {number} */ id) => ({
    ...cluster.nodes.get(id),
    ...(id === status.node_id && { status }),
  });
  // The metrics of a node that is down are stale, so omit them.
  const core = members.map((member) => ({
    ...member,
    member,
    about: member.up ? about(member.id) : { status: about(member.id).status },
  }));
  const edge = gateways.map((gateway) => ({ ...gateway, member: null, about: about(gateway.id) }));
  edge.sort((a, b) => shortName(a.id).localeCompare(shortName(b.id), "en", { numeric: true }));
  const key = (/** @type {Node} */ { id }) => id;
  return [
    section(
      "Nodes",
      core.length > 0
        ? table("Nodes", core, key, MEMBER)
        : note("soft", NOT_CREATED),
    ),
    edge.length > 0 && section("Gateways", table("Gateways", edge, key, GATEWAY)),
  ];
}

// @ts-check
// The tables of Raft groups, with their leaders, and of connected backends.

import { handOver } from "./actions.js";
import { cluster } from "./cluster.js";
import { element, note, section } from "./dom.js";
import { namespaceLink } from "./links.js";
import { shortName } from "./names.js";
import { table } from "./table.js";
import { count } from "./words.js";

/** @typedef {import("./answers.js").Group} Group */
/** @typedef {import("./answers.js").Backend} Backend */

/** @param {Group} group */
function handOverButton(group) {
  const voters = (cluster.status?.nodes ?? []).filter(({ up, votes }) => up && votes);
  const able = voters.map(({ id }) => id).filter((id) => id !== group.leader);
  if (group.leader === null || able.length === 0) return null;
  const name = `Transfer leadership of group ${group.group}…`;
  const attributes = { type: "button", "aria-label": name, onclick: () => handOver(group, able) };
  return element("button", attributes, "Transfer…");
}

/** @type {import("./table.js").Column<Group>[]} */
const GROUP = [
  ["Group", ({ group }) => group, "numbered"],
  [
    "Leader",
    ({ leader }) =>
      leader === null ? element("b", { class: "state bad" }, "none") : `node ${leader}`,
  ],
  ["Sockets", ({ connected }) => count(connected), "figure"],
  ["Away", ({ away }) => count(away), "figure"],
  ["Entries", ({ applied }) => count(applied), "figure"],
  ["", handOverButton, "action"],
];

/** @type {import("./table.js").Column<Backend>[]} */
const BACKEND = [
  ["Backend", ({ name }) => name],
  ["Node", ({ node }) => shortName(node)],
  ["Open calls", ({ open_calls: calls }) => count(calls), "figure"],
  [
    "Namespaces",
    ({ namespaces }) => element("span", { class: "links" }, ...namespaces.map(namespaceLink)),
    "wide",
  ],
];

/** @param {import("./answers.js").Status} status */
export const groups = ({ groups: all, backends }) => [
  section("Groups", table("Groups", all, ({ group }) => group, GROUP)),
  section(
    "Backends",
    backends.length > 0
      ? table("Backends", backends, ({ id }) => id, BACKEND)
      : note("soft", "No backend is connected."),
  ),
];

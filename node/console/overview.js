// @ts-check
// The overview of the Cluster view: the state's size, the last backup and the latest restart.

import { cluster } from "./cluster.js";
import { drawn, element } from "./dom.js";
import { nodeName } from "./names.js";
import { bytes, known, lasted, percent, several } from "./words.js";

// A start stands out for this long.
const RECENT_MS = 900000;
// One namespace's events are rejected from about two thirds (node/state/src/memory.rs).
const STATE_NEARLY_FULL = 0.6;

/** @typedef {import("./answers.js").Now} Now */

/**
 * @param {number} fraction
 * @param {number} nearlyFull the bar warns from this fraction
 */
export const bar = (fraction, nearlyFull) =>
  drawn(
    "svg",
    { class: "bar", viewBox: "0 0 100 4", preserveAspectRatio: "none", "aria-hidden": "true" },
    drawn("rect", {
      width: 100 * Math.min(1, fraction),
      height: 4,
      class: fraction < nearlyFull ? null : "full",
    }),
  );

/** @param {import("./cluster.js").About} about returns null for a node without current data */
export function uptimeMs({ starts, error }) {
  const start = starts?.at(-1);
  return start && !error ? Math.max(0, Date.now() - start.localAt) : null;
}

/** @param {number} ms an uptime */
export const isRecent = (ms) => ms < RECENT_MS;

/**
 * @param {string} title
 * @param {string} value
 * @param {boolean} needsAttention
 * @param {import("./dom.js").Child[]} details
 */
const fact = (title, value, needsAttention, ...details) =>
  element(
    "div",
    { "data-key": title },
    element("dt", {}, title),
    element("dd", {}, element("b", { class: needsAttention && "state away" }, value), ...details),
  );

/** @param {string} text */
const small = (text) => element("small", {}, text);

/** @param {Now[]} members the fullest copy of the state is shown */
function state(members) {
  const sizes = members.flatMap(({ state_bytes: used, state_max_bytes: max }) =>
    known(used) && max ? [{ used, max, fraction: Number(used) / max }] : [],
  );
  const fullest = sizes.sort((a, b) => b.fraction - a.fraction).at(0);
  if (!fullest) return null;
  const { used, max, fraction } = fullest;
  return fact(
    "Replicated state",
    `${percent(100 * fraction)} of its limit`,
    fraction >= STATE_NEARLY_FULL,
    small(`${bytes(used)} of ${bytes(max)}`),
    bar(fraction, STATE_NEARLY_FULL),
  );
}

/** @param {Now[]} members the newest backup that any member has recorded is shown */
function backup(members) {
  const age = (/** @type {Now} */ now) => now.backup_age_seconds ?? Number.MAX_VALUE;
  const overdue = (/** @type {Now} */ now) => now.backup_overdue ?? 0;
  const newest = [...members].sort((a, b) => age(a) - age(b) || overdue(b) - overdue(a)).at(0);
  if (!newest) return null;
  const isRecorded = known(newest.backup_age_seconds);
  const when = isRecorded ? `${lasted(age(newest) * 1000)} ago` : "none recorded";
  const isOverdue = overdue(newest) > 0;
  return fact("Last good backup", when, isOverdue, isOverdue && small("A backup is overdue."));
}

/** @param {number[]} ids the nodes that are up */
function restarts(ids) {
  const started = ids.flatMap((id) => {
    const ms = uptimeMs(cluster.nodes.get(id) ?? {});
    return ms === null ? [] : [{ id, ms }];
  });
  const [latest, ...earlier] = started.sort((a, b) => a.ms - b.ms);
  if (!latest) return null;
  const others = earlier.filter(({ ms }) => isRecent(ms)).length;
  const more = others > 0 ? `; ${several(others, "other")} in the last ${lasted(RECENT_MS)}` : "";
  const when = `${lasted(latest.ms)} ago`;
  const which = small(nodeName(latest.id) + more);
  return fact("Latest start or restart", when, isRecent(latest.ms), which);
}

/** @param {import("./answers.js").Status} status */
export function overview({ nodes, gateways }) {
  const up = nodes.filter((member) => member.up).map(({ id }) => id);
  const members = up.flatMap((id) => {
    const { series, error } = cluster.nodes.get(id) ?? {};
    return series && !error ? [series.now] : [];
  });
  return element(
    "dl",
    { class: "overview", "data-key": "overview" },
    state(members),
    backup(members),
    restarts([...up, ...gateways.map(({ id }) => id)]),
  );
}

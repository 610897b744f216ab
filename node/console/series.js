// @ts-check
// An hour of a node's metrics, indexed by wall-clock time. This aligns the samples of different
// nodes and preserves those from before a node's restart.

// A start time that has moved by less is the same start: responses take up to eight seconds.
const START_TOLERANCE_MS = 30000;
// The most starts that the page remembers for one node.
const STARTS_MAX = 60;

/**
 * @typedef {object} Start a start of a node's process
 * @property {number} at Unix time by the node's clock, like the samples
 * @property {number} localAt Unix time by the browser's clock
 * @property {number} uptimeMs the last uptime that this process has reported
 */

/**
 * @typedef {object} History
 * @property {number} everyMs
 * @property {number} last the newest value's index: its Unix time in steps of `everyMs`
 * @property {Record<string, import("./answers.js").Values>} values oldest first
 */

/**
 * @param {History | undefined} history
 * @param {string} name
 * @param {number} place
 * @returns {number | null}
 */
export function at(history, name, place) {
  const values = history?.values[name] ?? [];
  return values[values.length - 1 - ((history?.last ?? 0) - place)] ?? null;
}

/**
 * @param {History | undefined} before
 * @param {import("./answers.js").Series} answer
 * @returns {History}
 */
export function merged(before, { every_ms: everyMs, until_ms: untilMs, series }) {
  const fresh = { everyMs, last: Math.round(untilMs / everyMs), values: series };
  if (!before || before.everyMs !== everyMs) return fresh;
  const length = Math.max(...[before.values, series].flatMap(Object.values).map((v) => v.length));
  const first = fresh.last - length + 1;
  const places = Array.from({ length }, (_, index) => first + index);
  const values = Object.keys(series).map((name) => [
    name,
    places.map((place) => at(fresh, name, place) ?? at(before, name, place)),
  ]);
  return { ...fresh, values: Object.fromEntries(values) };
}

/**
 * Adds a node's latest start to those that the page has seen. A node reports only its uptime.
 *
 * @param {Start[] | undefined} before oldest first
 * @param {import("./answers.js").Series} answer
 * @returns {Start[]}
 */
export function withStart(before, { every_ms: everyMs, until_ms: untilMs, totals }) {
  const [uptimeMs, localNow] = [totals.uptime_s * 1000, Date.now()];
  // The browser's clock may be wrong. The node's time is within one interval of its last sample.
  const now = Math.min(Math.max(localNow, untilMs), untilMs + everyMs);
  const start = { at: now - uptimeMs, localAt: localNow - uptimeMs, uptimeMs };
  const starts = before ?? [];
  const last = starts.at(-1);
  const isSame =
    last && uptimeMs >= last.uptimeMs && start.localAt - last.localAt < START_TOLERANCE_MS;
  if (isSame) return [...starts.slice(0, -1), { ...start, at: last.at }];
  return [...starts, start].slice(-STARTS_MAX);
}

// @ts-check
// An hour of a node's metrics, indexed by wall-clock time. This aligns the samples of different
// nodes and preserves those from before a node's restart.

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

// @ts-check
// Formats numbers, sizes and times for display.

const UNITS = ["B", "KiB", "MiB", "GiB", "TiB"];
const STEP = 1024;
const NOTHING = "–";

/** @typedef {number | null | undefined} Figure */

/** @param {unknown} value */
export const known = (value) => (value ?? null) !== null;

/** @param {Figure} value formatted with fewer decimals the larger it is */
export function count(value) {
  if (!known(value)) return NOTHING;
  // Adding 0 turns -0 into 0.
  const number = Number(value) + 0;
  const size = Math.abs(number);
  const decimals = size >= 100 ? 0 : size >= 1 ? 1 : 2;
  return number.toLocaleString("en", { maximumFractionDigits: decimals });
}

/** @param {Figure} value */
export function bytes(value) {
  if (!known(value)) return NOTHING;
  let [left, unit] = [Number(value), 0];
  while (left >= STEP && unit < UNITS.length - 1) {
    left /= STEP;
    unit += 1;
  }
  const decimals = left < 10 ? 1 : 0;
  return `${left.toLocaleString("en", { maximumFractionDigits: decimals })} ${UNITS[unit]}`;
}

/** @param {Figure} value */
export const milliseconds = (value) => (!known(value) ? NOTHING : `${count(value)} ms`);

/** @param {Figure} value */
export const percent = (value) => (!known(value) ? NOTHING : `${Math.round(Number(value))} %`);

/** @param {number} ms a duration */
export function lasted(ms) {
  const seconds = Math.round(ms / 1000);
  if (seconds < 100) return `${seconds} s`;
  if (seconds < 6000) return `${Math.round(seconds / 60)} min`;
  if (seconds < 172800) return `${Math.round(seconds / 3600)} h`;
  return `${Math.round(seconds / 86400)} days`;
}

/** @param {number} ms Unix time; the date is included unless it is today */
export function time(ms) {
  const [at, now] = [new Date(ms), new Date()];
  const clock = at.toLocaleTimeString("en-GB");
  if (at.toDateString() === now.toDateString()) return clock;
  return `${at.toLocaleDateString("en-GB", { day: "numeric", month: "short" })}, ${clock}`;
}

/**
 * @param {number} number
 * @param {string} one
 * @param {string} [many]
 */
export const several = (number, one, many = `${one}s`) =>
  `${count(number)} ${number === 1 ? one : many}`;

/** @param {string} text */
export const capitalised = (text) => text.charAt(0).toUpperCase() + text.slice(1);

/** @param {(string | number)[]} items */
export function listed(items) {
  if (items.length < 2) return items.join("");
  return `${items.slice(0, -1).join(", ")} and ${items.at(-1)}`;
}

/**
 * @param {string} text
 * @param {number} length
 */
export const shortened = (text, length) =>
  text.length > length ? `${text.slice(0, length)}…` : text;

// @ts-check
// A plot with one line per node over the last hour, a time axis, and a marker for each start of a
// node. It shows the values under the pointer, and acts as a time slider for keyboard users.

import { drawn, element, patch } from "./dom.js";
import { count, lasted, time } from "./words.js";

const [WIDTH, HEIGHT] = [360, 100];
// The lines do not touch the edges, where half of their width would be cut off.
const MARGIN = 3;
// The number of samples that Page Up and Page Down move.
const PAGE = 30;
const MINUTE_MS = 60000;
// The time axis uses the smallest of these intervals that gives at most TICKS_MAX labels.
const TICK_MINUTES = [1, 2, 5, 10, 20];
const TICKS_MAX = 4;
// A label within this fraction of an edge would be cut off.
const TICK_EDGE = 0.04;

/** @typedef {import("./answers.js").Values} Values */

/**
 * @typedef {object} Line
 * @property {string} name
 * @property {string} label the name in the legend
 * @property {string} colour a CSS class
 * @property {Values} values one for each time
 * @property {Values} [lower] drawn thin in the same colour
 * @property {{at: number, since: number}[]} starts the node has no data from `since` until `at`
 */

/**
 * @typedef {object} Plot
 * @property {HTMLElement} element
 * @property {(lines: Line[], times: number[]) => void} draw
 * @property {(index: number | null) => void} point shows the values of this time; null: the latest
 */

/**
 * @typedef {object} Kind
 * @property {string} title
 * @property {string} [hint]
 * @property {(value: number | null) => string} write
 * @property {boolean} [binary] the values are bytes
 * @property {number} [limit] the scale always reaches this value
 * @property {(values: number[]) => number} sum aggregates the values of all nodes
 */

/**
 * @param {number} most
 * @param {boolean} binary the next power of two; else the next of 1, 2, 5, 10, 20, 50, …
 */
function ceiling(most, binary) {
  if (most <= 0) return 1;
  if (binary) return 2 ** Math.ceil(Math.log2(most));
  const power = 10 ** Math.floor(Math.log10(most));
  return /** @type {number} */ ([1, 2, 5, 10].find((step) => step * power >= most)) * power;
}

/**
 * @param {Values} values
 * @param {number} top
 */
function path(values, top) {
  const step = WIDTH / Math.max(1, values.length - 1);
  const y = (/** @type {number} */ value) =>
    HEIGHT - MARGIN - (value / top) * (HEIGHT - 2 * MARGIN);
  let drawing = false;
  let text = "";
  values.forEach((value, index) => {
    // `h0` draws an isolated value as a dot.
    if (value !== null) {
      const place = `${(index * step).toFixed(1)} ${y(value).toFixed(1)}`;
      text += drawing ? `L${place}` : `M${place}h0`;
    }
    drawing = value !== null;
  });
  return text;
}

/**
 * @param {number[]} times
 * @param {number} ms
 * @returns {number} the position of `ms` on the time axis, from 0 to 1
 */
function position(times, ms) {
  const [from, to] = [times[0], times[times.length - 1]];
  return Math.min(1, Math.max(0, (ms - from) / (to - from)));
}

/** @param {number[]} times returns round local times for the axis */
function ticks(times) {
  const [from, to] = [times[0], times[times.length - 1]];
  const fits = (/** @type {number} */ minutes) => to - from < minutes * MINUTE_MS * TICKS_MAX;
  const step = (TICK_MINUTES.find(fits) ?? Math.max(...TICK_MINUTES)) * MINUTE_MS;
  const offset = new Date(to).getTimezoneOffset() * MINUTE_MS;
  const first = Math.ceil((from - offset) / step) * step + offset;
  return Array.from({ length: TICKS_MAX }, (_, index) => first + index * step)
    .map((ms) => ({ x: position(times, ms), text: new Date(ms).toTimeString().slice(0, 5) }))
    .filter(({ x }) => x > TICK_EDGE && x < 1 - TICK_EDGE);
}

/**
 * @param {number} x from 0 to 1
 * @param {string} look a CSS class
 */
const vertical = (x, look) =>
  drawn("line", { class: look, x1: x * WIDTH, x2: x * WIDTH, y1: 0, y2: HEIGHT });

/**
 * Shades the time before each start, so that missing data does not look like a quiet period.
 *
 * @param {Line[]} lines
 * @param {number[]} times
 */
function restarts(lines, times) {
  const all = lines.flatMap(({ colour, starts }) =>
    starts.map(({ at, since }) => ({
      colour,
      from: position(times, since),
      to: position(times, at),
    })),
  );
  const gaps = all.map(({ from, to }) =>
    drawn("rect", { x: from * WIDTH, width: Math.max(0, to - from) * WIDTH, height: HEIGHT }),
  );
  const markers = all.map(({ colour, to }) => vertical(to, `start ${colour}`));
  return [drawn("g", { class: "gaps" }, ...gaps), ...markers];
}

/** @param {Values} values */
const numbers = (values) => /** @type {number[]} */ (values.filter((value) => value !== null));

/**
 * @param {Kind} kind
 * @param {(index: number | null) => void} onPoint selects this time in all plots
 * @returns {Plot}
 */
export function plot({ title, hint, write, binary = false, limit, sum }, onPoint) {
  /** @type {Line[]} */
  let lines = [];
  /** @type {number[]} */
  let times = [];
  /** @type {number | null} */
  let pointed = null;

  const total = element("b", {});
  const top = element("span", { class: "top" });
  const when = element("time", {});
  const [background, shapes] = [drawn("g"), drawn("g")];
  const axis = drawn("svg", { class: "axis", "aria-hidden": "true" });
  const cursor = drawn("line", { class: "cursor", y1: 0, y2: HEIGHT });
  const canvas = drawn(
    "svg",
    { viewBox: `0 0 ${WIDTH} ${HEIGHT}`, preserveAspectRatio: "none", "aria-hidden": "true" },
    background,
    shapes,
    cursor,
  );
  const area = element("div", { class: "area", role: "slider", tabindex: 0 }, top, when, canvas);
  area.setAttribute("aria-label", `${title} over time`);
  const values = element("p", { class: "values" });
  const heading = element("h3", {}, `${title} `, hint ? element("small", {}, hint) : null);
  const figure = element("figure", {}, element("header", {}, heading, total));
  figure.append(area, axis, values);

  const last = () => times.length - 1;

  /** @param {number} index */
  const go = (index) => onPoint(index >= last() ? null : Math.max(0, index));

  area.onpointermove = area.onpointerdown = ({ clientX }) => {
    const { left, width } = area.getBoundingClientRect();
    go(Math.round(((clientX - left) / width) * last()));
  };
  area.onpointerleave = () => onPoint(null);
  area.onblur = () => onPoint(null);
  area.onkeydown = (event) => {
    const at = pointed ?? last();
    const goals = {
      ArrowLeft: at - 1,
      ArrowRight: at + 1,
      ArrowDown: at - 1,
      ArrowUp: at + 1,
      PageDown: at - PAGE,
      PageUp: at + PAGE,
      Home: 0,
      End: last(),
    };
    const goal = goals[/** @type {keyof goals} */ (event.key)];
    if (goal === undefined) return;
    event.preventDefault();
    go(goal);
  };

  // If a node has no sample for the newest time yet, use its previous one.
  const valueOf = (/** @type {Values} */ all) =>
    pointed === null ? (all.at(-1) ?? all.at(-2) ?? null) : all[pointed];

  const tell = () => {
    const there = lines.map(({ name, label, colour, values: all, lower }) => {
      const value = valueOf(all);
      const text = lower ? `${count(valueOf(lower))} / ${write(value)}` : write(value);
      return { name, label, colour, value, text };
    });
    const known = numbers(there.map(({ value }) => value));
    total.textContent = known.length > 0 ? write(sum(known)) : "–";
    const span = lasted((times.at(-1) ?? 0) - (times[0] ?? 0));
    when.textContent = pointed === null ? `last ${span}` : time(times[pointed]);
    patch(values, [
      ...there.map(({ name, label, colour, text }) =>
        element("span", { class: colour }, element("i", { title: name }, label), text),
      ),
    ]);
    const x = ((pointed ?? 0) / Math.max(1, last())) * WIDTH;
    cursor.setAttribute("x1", String(x));
    cursor.setAttribute("x2", String(x));
    cursor.classList.toggle("shown", pointed !== null);
    area.setAttribute("aria-valuemin", "0");
    area.setAttribute("aria-valuemax", String(last()));
    area.setAttribute("aria-valuenow", String(pointed ?? last()));
    const spoken = there.map(({ name, text }) => `${name}: ${text}`);
    area.setAttribute("aria-valuetext", `${when.textContent}, ${spoken.join(", ")}`);
  };

  return {
    element: figure,
    draw(newLines, newTimes) {
      [lines, times] = [newLines, newTimes];
      const highest = Math.max(0, ...lines.flatMap((line) => numbers(line.values)));
      const most = limit ? Math.max(limit, highest) : ceiling(highest, binary);
      top.textContent = write(most);
      const marks = ticks(times);
      patch(axis, marks.map(({ x, text }) => drawn("text", { x: `${100 * x}%`, y: 11 }, text)));
      patch(background, [...restarts(lines, times), ...marks.map(({ x }) => vertical(x, "tick"))]);
      const shape = (/** @type {Values} */ all, /** @type {string} */ look) =>
        drawn("path", { class: look, d: path(all, most) });
      patch(shapes, [
        ...lines.map(({ lower, colour }) => lower && shape(lower, `${colour} thin`)),
        ...lines.map(({ values: all, colour }) => shape(all, colour)),
      ]);
      tell();
    },
    point(index) {
      pointed = index;
      tell();
    },
  };
}

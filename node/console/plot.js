// @ts-check
// A plot with one line per node over the last hour. It shows the values under the pointer, and
// acts as a time slider for keyboard users.

import { drawn, element, patch } from "./dom.js";
import { count, lasted, time } from "./words.js";

const [WIDTH, HEIGHT] = [360, 100];
// The lines do not touch the edges, where half of their width would be cut off.
const MARGIN = 3;
// The number of samples that Page Up and Page Down move.
const PAGE = 30;

/** @typedef {import("./answers.js").Values} Values */

/**
 * @typedef {object} Line
 * @property {string} name
 * @property {string} label the name in the legend
 * @property {string} colour a CSS class
 * @property {Values} values one for each time
 * @property {Values} [lower] drawn thin in the same colour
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

/** @param {Values} values */
const numbers = (values) => /** @type {number[]} */ (values.filter((value) => value !== null));

/**
 * @param {Kind} kind
 * @param {(index: number | null) => void} onPoint selects this time in all plots
 * @returns {Plot}
 */
export function plot({ title, hint, write, binary = false, sum }, onPoint) {
  /** @type {Line[]} */
  let lines = [];
  /** @type {number[]} */
  let times = [];
  /** @type {number | null} */
  let pointed = null;

  const total = element("b", {});
  const top = element("span", { class: "top" });
  const when = element("time", {});
  const shapes = drawn("g");
  const cursor = drawn("line", { class: "cursor", y1: 0, y2: HEIGHT });
  const canvas = drawn(
    "svg",
    { viewBox: `0 0 ${WIDTH} ${HEIGHT}`, preserveAspectRatio: "none", "aria-hidden": "true" },
    shapes,
    cursor,
  );
  const area = element("div", { class: "area", role: "slider", tabindex: 0 }, top, when, canvas);
  area.setAttribute("aria-label", `${title} over time`);
  const values = element("p", { class: "values" });
  const heading = element("h3", {}, `${title} `, hint ? element("small", {}, hint) : null);
  const figure = element("figure", {}, element("header", {}, heading, total), area, values);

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
      const most = ceiling(Math.max(0, ...lines.flatMap((line) => numbers(line.values))), binary);
      top.textContent = write(most);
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

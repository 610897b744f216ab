// @ts-check
// The metrics that are plotted, all on the same time axis.

import { cluster } from "./cluster.js";
import { element } from "./dom.js";
import { legendNames, nodeName } from "./names.js";
import { plot } from "./plot.js";
import { at } from "./series.js";
import { bytes, count, milliseconds } from "./words.js";

const [SHOWN_MS, SHOWN_LEAST_MS] = [3600000, 120000];
const COLOURS = 10;

const total = (/** @type {number[]} */ values) => values.reduce((sum, value) => sum + value, 0);
const most = (/** @type {number[]} */ values) => Math.max(...values);

/** @type {(import("./plot.js").Kind & {of: string, lower?: string})[]} */
const KINDS = [
  { title: "Sockets", of: "sockets", write: count, sum: total },
  { title: "Publishes/s", of: "publishes", write: count, sum: total },
  { title: "Deliveries/s", of: "deliveries", write: count, sum: total },
  { title: "Rejections/s", of: "refusals", write: count, sum: total },
  {
    title: "Commit",
    hint: "p50 / p99",
    of: "commit_p99_ms",
    lower: "commit_p50_ms",
    write: milliseconds,
    sum: most,
  },
  { title: "Fan-out", hint: "p99", of: "fanout_p99_ms", write: milliseconds, sum: most },
  { title: "Disk sync", hint: "p99", of: "sync_p99_ms", write: milliseconds, sum: most },
  { title: "Memory", hint: "largest", of: "memory_bytes", write: bytes, binary: true, sum: most },
];

export function plots() {
  const made = KINDS.map((kind) => plot(kind, (index) => made.forEach((one) => one.point(index))));
  const all = element("div", { class: "plots" }, ...made.map((one) => one.element));
  const place = element("section", {}, element("h2", {}, "Activity"), all);

  const draw = () => {
    const labels = legendNames([...cluster.nodes.keys()]);
    // A node keeps its colour even when other nodes have no history.
    const known = [...cluster.nodes].flatMap(([id, { history }], rank) =>
      history
        ? [{ name: nodeName(id), label: labels[rank], colour: `line-${rank % COLOURS}`, history }]
        : [],
    );
    place.hidden = known.length === 0;
    if (known.length === 0) return;
    const last = Math.max(...known.map(({ history }) => history.last));
    const { everyMs } = known[0].history;
    const hour = Array.from(
      { length: Math.round(SHOWN_MS / everyMs) },
      (_, index) => last - index,
    ).reverse();
    // With less than an hour of data, stretch it over the plot's width.
    const least = Math.round(SHOWN_LEAST_MS / everyMs);
    const first = hour.findIndex((one) =>
      known.some(({ history }) => at(history, "sockets", one) !== null),
    );
    const places = hour.slice(Math.min(Math.max(first, 0), hour.length - least));
    const times = places.map((one) => one * everyMs);
    KINDS.forEach(({ of, lower }, index) => {
      const lines = known.map(({ name, label, colour, history }) => ({
        name,
        label,
        colour,
        values: places.map((one) => at(history, of, one)),
        lower: lower === undefined ? lower : places.map((one) => at(history, lower, one)),
      }));
      made[index].draw(lines, times);
    });
  };
  return { element: place, draw };
}

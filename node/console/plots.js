// @ts-check
// The metrics that are plotted, all on the same time axis.

import { cluster } from "./cluster.js";
import { element, patch } from "./dom.js";
import { legendNames, nodeName } from "./names.js";
import { plot } from "./plot.js";
import { at } from "./series.js";
import { bytes, count, milliseconds, percent, time } from "./words.js";

const [SHOWN_MS, SHOWN_LEAST_MS] = [3600000, 120000];
const COLOURS = 10;
// The most starts that the caption names.
const STARTS_NAMED = 6;

const total = (/** @type {number[]} */ values) => values.reduce((sum, value) => sum + value, 0);
const most = (/** @type {number[]} */ values) => Math.max(...values);

/** @type {(import("./plot.js").Kind & {of: string, lower?: string, ofMembers?: boolean})[]} */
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
  {
    title: "State",
    hint: "of its limit",
    of: "state_percent",
    ofMembers: true,
    limit: 100,
    write: percent,
    sum: most,
  },
];

/**
 * @param {import("./series.js").History | undefined} history
 * @param {number} place every sample has a rate of publishes, even on an idle node
 */
const isSampled = (history, place) => at(history, "publishes", place) !== null;

/**
 * Returns a node's starts on the time axis, each with the time of the last sample before it.
 *
 * @param {import("./cluster.js").About} about
 * @param {number[]} places the indexes of the samples on the axis
 * @param {number} everyMs
 */
function startsWithin({ history, starts = [] }, places, everyMs) {
  const sampled = places.filter((one) => isSampled(history, one));
  const times = sampled.map((one) => one * everyMs);
  const from = places[0] * everyMs;
  return starts
    .filter((start) => start.at >= from)
    .map((start) => ({ at: start.at, since: times.findLast((ms) => ms <= start.at) ?? from }));
}

/** @param {{name: string, colour: string, starts: {at: number}[]}[]} nodes */
function caption(nodes) {
  const all = nodes.flatMap(({ name, colour, starts }) =>
    starts.map((start) => ({ name, colour, ms: start.at })),
  );
  if (all.length === 0) return [];
  const named = all.sort((a, b) => b.ms - a.ms).slice(0, STARTS_NAMED);
  const more = all.length - named.length;
  return [
    ...named.map(({ name, colour, ms }) =>
      element("span", { class: `start ${colour}` }, `${name} started at ${time(ms)}`),
    ),
    more > 0 && element("span", {}, `and ${count(more)} more`),
    element("span", { class: "gap" }, "no data from a node before its start"),
  ];
}

export function plots() {
  const made = KINDS.map((kind) => plot(kind, (index) => made.forEach((one) => one.point(index))));
  const all = element("div", { class: "plots" }, ...made.map((one) => one.element));
  const key = element("p", { class: "starts" });
  const place = element("section", {}, element("h2", {}, "Activity"), key, all);

  const draw = () => {
    const labels = legendNames([...cluster.nodes.keys()]);
    // A node keeps its colour even when other nodes have no history.
    const known = [...cluster.nodes].flatMap(([id, about], rank) => {
      const [name, colour, { history }] = [nodeName(id), `line-${rank % COLOURS}`, about];
      const isMember = cluster.status?.nodes.some((member) => member.id === id);
      // A bare ID beside a value would look like a part of that value.
      const label = isMember ? name : labels[rank];
      return history ? [{ name, label, colour, isMember, history, about }] : [];
    });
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
    const begun = known.flatMap(({ about }) => about.starts ?? []);
    const startPlaces = new Set(begun.map((start) => Math.floor(start.at / everyMs)));
    const first = hour.findIndex(
      (one) => startPlaces.has(one) || known.some(({ history }) => isSampled(history, one)),
    );
    const places = hour.slice(Math.min(Math.max(first, 0), hour.length - least));
    const times = places.map((one) => one * everyMs);
    const nodes = known.map((one) => ({
      ...one,
      starts: startsWithin(one.about, places, everyMs),
    }));
    patch(key, caption(nodes));
    KINDS.forEach(({ of, lower, ofMembers }, index) => {
      const shown = nodes.filter(({ isMember }) => isMember || !ofMembers);
      const lines = shown.map(({ name, label, colour, starts, history }) => ({
        name,
        label,
        colour,
        starts,
        values: places.map((one) => at(history, of, one)),
        lower: lower === undefined ? lower : places.map((one) => at(history, lower, one)),
      }));
      made[index].draw(lines, times);
    });
  };
  return { element: place, draw };
}

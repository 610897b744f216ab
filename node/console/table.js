// @ts-check
// A table that is shown as one card per row on narrow screens.

import { element } from "./dom.js";

/**
 * @template T
 * @typedef {[head: string, cell: (item: T) => import("./dom.js").Child, kind?: string]} Column
 *   `kind` is a CSS class: "figure" for numbers, "wide" for a cell with its own line on a phone
 */

/**
 * @template T
 * @param {string} name the label for screen readers
 * @param {T[]} items
 * @param {(item: T) => string | number} key identifies a row
 * @param {Column<T>[]} columns the first one names the row
 */
export function table(name, items, key, columns) {
  // The card layout removes the table semantics, so explicit ARIA roles restore them.
  const head = columns.map(([title, , kind]) =>
    element("th", { role: "columnheader", scope: "col", class: kind }, title),
  );
  const row = (/** @type {T} */ item) =>
    element(
      "tr",
      { role: "row", "data-key": key(item) },
      ...columns.map(([title, cell, kind], index) =>
        element(
          index ? "td" : "th",
          { role: index ? "cell" : "rowheader", "data-head": title, class: kind },
          cell(item),
        ),
      ),
    );
  return element(
    "table",
    { role: "table", "aria-label": name },
    element("thead", { role: "rowgroup" }, element("tr", { role: "row" }, ...head)),
    element("tbody", { role: "rowgroup" }, ...items.map(row)),
  );
}

// @ts-check
// A paginated list with server-side search.

import { element, note } from "./dom.js";
import { keep, wake } from "./poll.js";
import { table } from "./table.js";

const PAGE = 50;
const EVERY_MS = 5000;
const TYPING_MS = 300;

/**
 * @typedef {object} Query
 * @property {string | null} search
 * @property {string | null} after
 * @property {string} [sort]
 * @property {number} limit
 */

/**
 * @template T
 * @typedef {object} Listing
 * @property {string} name
 * @property {string} [hint] the search placeholder; without it there is no search field
 * @property {Record<string, string>} [orders] the label of each value of `sort`, the default first
 * @property {(query: Query) => Promise<{items: T[], next: string | null, total?: string}>} read
 * @property {(item: T) => string} key
 * @property {import("./table.js").Column<T>[]} columns
 * @property {string} empty the text for an empty list
 */

/**
 * @template T
 * @param {Listing<T>} listing
 * @param {AbortSignal} signal stops refreshing
 */
export function pages({ name, hint, orders = {}, read, key, columns, empty }, signal) {
  let search = "";
  let [sort] = Object.keys(orders);
  // The cursors of the previous pages, for the Back button.
  /** @type {string[]} */
  let passed = [];
  const place = element("div", {});

  /** @param {string[]} ends */
  const turn = (ends) => {
    passed = ends;
    wake();
  };

  /** @param {string | null} next */
  const buttons = (next) =>
    (next !== null || passed.length > 0) &&
    element(
      "div",
      { class: "pages" },
      element(
        "button",
        { type: "button", disabled: !passed.length, onclick: () => turn(passed.slice(0, -1)) },
        "Back",
      ),
      element("span", {}, `Page ${passed.length + 1}`),
      element(
        "button",
        { type: "button", disabled: next === null, onclick: () => turn([...passed, String(next)]) },
        "Next",
      ),
    );

  const nothing = () => note("soft", search ? `No results for “${search}”.` : empty);

  keep(
    place,
    EVERY_MS,
    () => read({ search: search || null, sort, after: passed.at(-1) ?? null, limit: PAGE }),
    ({ items, next, total }) => [
      total && element("p", { class: "bar-above" }, total),
      items.length > 0 ? table(name, items, key, columns) : nothing(),
      buttons(next),
    ],
    signal,
  );

  /** @type {ReturnType<typeof setTimeout>} */
  let typing;
  const field = element("input", {
    type: "search",
    placeholder: hint,
    "aria-label": hint,
    autocomplete: "off",
    spellcheck: "false",
    oninput: () => {
      clearTimeout(typing);
      typing = setTimeout(() => {
        search = field.value.trim();
        turn([]);
      }, TYPING_MS);
    },
  });
  const order = element(
    "select",
    {
      "aria-label": "Sort order",
      onchange: () => {
        sort = order.value;
        turn([]);
      },
    },
    ...Object.entries(orders).map(([value, label]) => element("option", { value }, label)),
  );
  const filters = hint && element("div", { class: "filters" }, field, sort && order);
  return element("div", { class: "list" }, filters, place);
}

// @ts-check
// Creates elements and patches the page in place, which preserves focus and typed input.
// User-supplied strings only ever become text nodes.

import { known } from "./words.js";

/** @typedef {Node | string | number | null | undefined | false} Child */
/** @typedef {string | number | boolean | null | undefined | ((event: any) => void)} Value */
/** @typedef {Record<string, Value>} Attributes a function is a handler, such as `onclick` */

const SVG = "http://www.w3.org/2000/svg";

/**
 * @template {Element} E
 * @param {E} made
 * @param {Attributes} attributes
 * @param {Child[]} children
 */
function fill(made, attributes, children) {
  for (const [name, value] of Object.entries(attributes)) {
    if (typeof value === "function") Object.assign(made, { [name]: value });
    else if (value === true) made.setAttribute(name, "");
    else if (value !== false && known(value)) made.setAttribute(name, String(value));
  }
  made.append(...nodes(children));
  return made;
}

/** @param {string} text bidirectional controls are escaped, because they reorder a sentence */
const printable = (text) =>
  text.replace(/[\u2028-\u202e\u2066-\u2069]/g, (c) => `\\u${c.charCodeAt(0).toString(16)}`);

/** @param {Child[]} children */
function nodes(children) {
  const there = children.filter((child) => child !== false && known(child));
  return there.map((child) =>
    child instanceof Node ? child : document.createTextNode(printable(String(child))),
  );
}

/**
 * @template {keyof HTMLElementTagNameMap} T
 * @param {T} tag
 * @param {Attributes} [attributes]
 * @param {Child[]} children
 */
export const element = (tag, attributes = {}, ...children) =>
  fill(document.createElement(tag), attributes, children);

/**
 * @template {keyof SVGElementTagNameMap} T
 * @param {T} tag
 * @param {Attributes} [attributes]
 * @param {Child[]} children
 */
export const drawn = (tag, attributes = {}, ...children) =>
  fill(document.createElementNS(SVG, tag), attributes, children);

/**
 * @param {"good" | "away" | "bad" | "soft"} kind
 * @param {Child[]} words
 */
export const note = (kind, ...words) => element("p", { class: `note ${kind}` }, ...words);

/**
 * @param {string} title
 * @param {Child[]} children
 */
export const section = (title, ...children) =>
  element("section", { "data-key": title }, element("h2", {}, title), ...children);

/** @param {string} id */
export function byId(id) {
  const found = document.getElementById(id);
  if (!found) throw new Error(`the page has no #${id}`);
  return found;
}

/** @param {Node} node rows have a key, and keep their element when other rows change */
const keyOf = (node) => (node instanceof HTMLElement ? node.dataset.key : undefined);

/**
 * @param {Element} old
 * @param {Element} next
 */
function update(old, next) {
  // A details element that the operator has opened stays open.
  if (old instanceof HTMLDetailsElement) next.toggleAttribute("open", old.open);
  for (const name of old.getAttributeNames()) {
    if (!next.hasAttribute(name)) old.removeAttribute(name);
  }
  for (const { name, value } of Array.from(next.attributes)) {
    if (old.getAttribute(name) !== value) old.setAttribute(name, value);
  }
  if (old instanceof HTMLElement && next instanceof HTMLElement) old.onclick = next.onclick;
  patch(old, Array.from(next.childNodes));
}

/**
 * Updates the children of `parent` to match `children`, changing only the differences. The only
 * handler that it updates is `onclick`.
 *
 * @param {Element} parent
 * @param {Child[]} children
 */
export function patch(parent, children) {
  const wanted = nodes(children);
  const keys = new Set(wanted.map(keyOf));
  /** @type {Map<string, ChildNode>} */
  const kept = new Map();
  for (const old of Array.from(parent.childNodes)) {
    const key = keyOf(old);
    if (key === undefined) continue;
    if (keys.has(key)) kept.set(key, old);
    else old.remove();
  }
  let at = parent.firstChild;
  for (const next of wanted) {
    const key = keyOf(next);
    const alike = at && keyOf(at) === undefined && at.nodeName === next.nodeName ? at : undefined;
    const old = key === undefined ? alike : kept.get(key);
    if (key !== undefined) kept.delete(key);
    if (!old) {
      parent.insertBefore(next, at);
      continue;
    }
    if (old === at) at = at.nextSibling;
    else parent.insertBefore(old, at);
    if (old instanceof Element && next instanceof Element) update(old, next);
    else if (old.nodeValue !== next.nodeValue) old.nodeValue = next.nodeValue;
  }
  while (at) {
    const gone = at;
    at = at.nextSibling;
    gone.remove();
  }
}

// @ts-check
// Builds and parses the URLs of the console's views, which users can share.

import * as api from "./api.js";
import { element } from "./dom.js";

/**
 * @param {string} view
 * @param {import("./api.js").Query} [parameters]
 */
export const address = (view, parameters = {}) => api.address(`#${view}`, parameters);

/** @typedef {Record<string, string | undefined>} Parameters */

/** Returns the view and its parameters from the current URL. */
export function wanted() {
  const [view, text = ""] = location.hash.slice(1).split(/\?(.*)/s);
  /** @type {Parameters} */
  const parameters = {};
  new URLSearchParams(text).forEach((value, name) => (parameters[name] = value));
  return { view, parameters };
}

/** @param {string} namespace */
export const namespaceLink = (namespace) =>
  element("a", { href: address("rooms", { namespace }) }, namespace);

/**
 * @param {string} namespace
 * @param {string} room
 */
export const roomLink = (namespace, room) =>
  element("a", { href: address("rooms", { namespace, room }) }, room);

/**
 * @param {string} namespace
 * @param {string} socket
 * @param {string | null} identity
 */
export const socketLink = (namespace, socket, identity) =>
  element("a", { href: address("explain", { namespace, socket }) }, identity ?? socket);

/**
 * @param {string} namespace
 * @param {string} identity
 */
export const identityLink = (namespace, identity) =>
  element("a", { href: address("explain", { namespace, identity }) }, identity);

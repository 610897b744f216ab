// @ts-check
// Names nodes for display: a member by its ID, and a gateway by its host name.

import { cluster } from "./cluster.js";

// Quoted text belongs to a user or is a command, so it matches first and stays unchanged.
const MENTION = /"(?:[^"\\]|\\.)*"|`[^`]*`|(?<!\S)(?:node|gateway) (\d+)\b/g;

// A legend shows only the end of a longer name. A pod's name ends in five random characters.
const [LEGEND_LENGTH, LEGEND_END] = [18, 5];

const hosts = () => cluster.problems?.hosts?.filter(({ gateway }) => gateway) ?? [];

/** @param {number} id */
const hostOf = (id) => hosts().find(({ node }) => node === id)?.host;

/** @param {number} id */
const isGateway = (id) => hostOf(id) || cluster.status?.gateways.some((one) => one.id === id);

/**
 * Returns a name for a table cell. It includes a gateway's ID if the host name is unknown
 * or shared with another gateway.
 *
 * @param {number} id
 */
export function shortName(id) {
  const host = hostOf(id);
  if (!host) return String(id);
  const isShared = hosts().some((other) => other.node !== id && other.host === host);
  return isShared ? `${host} (${id})` : host;
}

/** @param {number} id returns a name for a sentence, such as "node 1" or "gateway edge-a" */
export const nodeName = (id) => `${isGateway(id) ? "gateway" : "node"} ${shortName(id)}`;

/** @param {string} text a server error or explanation, which names gateways by ID */
export const withHostNames = (text) =>
  text.replace(MENTION, (mention, id) => (hostOf(Number(id)) ? nodeName(Number(id)) : mention));

/** @param {string} name the end of a host name, without its domain, tells replicas apart */
function abbreviated(name) {
  const [first] = name.split(/\.(?=\D)/);
  return first.length > LEGEND_LENGTH ? `…${first.replace(/\)$/, "").slice(-LEGEND_END)}` : first;
}

/** @param {number[]} ids returns their names for a legend, abbreviated if they stay distinct */
export function legendNames(ids) {
  const names = ids.map(shortName);
  const brief = names.map(abbreviated);
  return brief.map((one, at) => (brief.indexOf(one) === brief.lastIndexOf(one) ? one : names[at]));
}

// @ts-check
// The Rooms view: namespaces, their fences, rooms and sockets, and each room's members and events.

import { Refusal, read } from "./api.js";
import { element, section } from "./dom.js";
import { address, namespaceLink, roomLink, socketLink } from "./links.js";
import { live } from "./live.js";
import { pages } from "./pages.js";
import { bytes, count, several, time } from "./words.js";

const ROOMS_NAMED = 3;
const UNSUPPORTED = [400, 503];

/** @typedef {import("./answers.js").Namespace} Namespace */
/** @typedef {import("./answers.js").Socket} Socket */
/** @typedef {import("./answers.js").RoomMember} RoomMember */

/** @param {string | null} fence */
const fenceState = (fence) =>
  element("b", { class: fence ? "state away" : "state good" }, fence ?? "open");

/** @type {import("./table.js").Column<Namespace>[]} */
const NAMESPACE = [
  ["Namespace", ({ name }) => namespaceLink(name), "name"],
  ["State", ({ fence }) => fenceState(fence)],
  ["Sockets", ({ connected }) => count(connected), "figure"],
  ["Away", ({ away }) => count(away), "figure"],
  ["Rooms", ({ rooms }) => count(rooms), "figure"],
  ["Retained events", ({ events }) => count(events), "figure"],
  ["Retained size", ({ event_bytes: size }) => bytes(size), "figure"],
  ["Memory", ({ memory_bytes: size }) => bytes(size), "figure"],
  ["Subscribers", ({ subscribers }) => count(subscribers), "figure"],
  [
    "Group",
    ({ group, leader }) => `${group}, ${leader === null ? "no leader" : `led by node ${leader}`}`,
  ],
];

/** @param {boolean} away */
const state = (away) =>
  element("b", { class: away ? "state away" : "state good" }, away ? "away" : "connected");

/**
 * @param {boolean} openSingle whether to go to the rooms if there is exactly one namespace
 * @param {AbortSignal} signal
 */
const namespaces = (openSingle, signal) =>
  pages(
    {
      name: "Namespaces",
      hint: "Search namespaces",
      orders: {
        name: "By name",
        connected: "Most sockets",
        away: "Most away",
        rooms: "Most rooms",
        events: "Most events",
        event_bytes: "Largest size",
        memory_bytes: "Most memory",
        subscribers: "Most subscribers",
      },
      read: async (query) => {
        const answer = await read("/v1/namespaces", { ...query });
        const items = /** @type {Namespace[]} */ (answer.namespaces);
        // A list that the operator already uses stays open when it shrinks.
        if (items.length > 1 || answer.next || query.search || items[0]?.fence) openSingle = false;
        if (openSingle && items.length === 1 && !signal.aborted) {
          location.replace(address("rooms", { namespace: items[0].name }));
        }
        return { items, next: answer.next, total: several(answer.total, "namespace") };
      },
      key: ({ name }) => name,
      columns: NAMESPACE,
      empty: "No client has connected yet. A namespace appears when its first socket connects.",
    },
    signal,
  );

/** @param {AbortSignal} signal */
const fences = (signal) =>
  pages(
    {
      name: "Fences",
      read: async ({ after, limit }) => {
        const answer = await read("/v1/fences", { after, limit });
        const items = /** @type {import("./answers.js").Fence[]} */ (answer.fences);
        const busy = several(answer.pending, "namespace");
        const work = `Disconnects or a purge are in progress in ${busy}.`;
        return { items, next: answer.next, total: answer.pending > 0 ? work : undefined };
      },
      key: ({ namespaces: pattern }) => pattern,
      columns: [
        ["Pattern", ({ namespaces: pattern }) => element("b", {}, pattern), "name"],
        ["Location", ({ location }) => (location === "here" ? "here" : fenceState(location))],
        ["Closed", ({ closed }) => (closed ? fenceState("closed") : "no")],
        ["Applied", ({ complete }) => (complete ? "in all groups" : "partly: repeat the command")],
      ],
      empty: "No namespace is closed, moving or in another cell.",
    },
    signal,
  );

/** @param {import("./api.js").Query} query */
async function readRooms(query) {
  try {
    return await read("/v1/rooms", { ...query, events: true });
  } catch (error) {
    // Until an upgrade is complete, a node may reject the parameter or lack the feature.
    if (!(error instanceof Refusal && UNSUPPORTED.includes(error.status))) throw error;
    const answer = await read("/v1/rooms", query);
    return { ...answer, notice: `Rooms without members are not listed: ${error.message}` };
  }
}

/**
 * @param {string} namespace
 * @param {AbortSignal} signal
 */
const rooms = (namespace, signal) =>
  pages(
    {
      name: "Rooms",
      hint: "Search rooms",
      read: async (query) => {
        const answer = await readRooms({ namespace, ...query });
        return {
          items: /** @type {import("./answers.js").Room[]} */ (answer.rooms),
          next: answer.next,
          total: answer.notice,
        };
      },
      key: ({ name }) => name,
      columns: [
        ["Room", ({ name }) => roomLink(namespace, name), "name"],
        ["Members", ({ count: members }) => count(members), "figure"],
        ["Retained events", ({ events }) => count(events), "figure"],
      ],
      empty: "No room in this namespace has members or retained events.",
    },
    signal,
  );

/**
 * @param {string} namespace
 * @param {string} socket its own room is omitted
 * @param {string[]} rooms
 */
function named(namespace, socket, rooms) {
  const names = rooms.filter((room) => room !== socket);
  const more = names.length - ROOMS_NAMED;
  const links = names.slice(0, ROOMS_NAMED).map((name) => roomLink(namespace, name));
  return element("span", { class: "links" }, ...links, more > 0 && `and ${several(more, "other")}`);
}

/**
 * @param {string} namespace
 * @param {AbortSignal} signal
 */
const sockets = (namespace, signal) =>
  pages(
    {
      name: "Sockets",
      hint: "Search sockets by identity or id",
      read: async (query) => {
        const answer = await read("/v1/sockets", { namespace, all: true, ...query });
        return { items: /** @type {Socket[]} */ (answer.sockets), next: answer.next };
      },
      key: ({ id }) => id,
      columns: [
        ["Socket", ({ id, identity }) => socketLink(namespace, id, identity), "name"],
        ["State", ({ connected }) => state(!connected)],
        ["Rooms", ({ id, rooms: all }) => named(namespace, id, all)],
      ],
      empty: "No socket is connected to this namespace.",
    },
    signal,
  );

/**
 * @param {string} namespace
 * @param {string} room
 * @param {AbortSignal} signal
 */
const members = (namespace, room, signal) =>
  pages(
    {
      name: "Members",
      read: async ({ after, limit }) => {
        const answer = await read("/v1/members", { namespace, room, after, limit, away: true });
        const items = /** @type {RoomMember[]} */ (answer.members);
        return { items, next: answer.next, total: several(answer.count, "member") };
      },
      key: ({ id }) => id,
      columns: [
        ["Member", ({ id, identity }) => socketLink(namespace, id, identity), "name"],
        ["State", ({ away }) => state(away)],
        ["Since", ({ since }) => time(since)],
      ],
      empty: "This room has no members.",
    },
    signal,
  );

/** @param {import("./dom.js").Child[]} steps the breadcrumb trail */
const way = (...steps) => element("nav", { class: "way", "aria-label": "Breadcrumb" }, ...steps);

/**
 * @param {Element} place
 * @param {import("./links.js").Parameters} parameters
 * @param {AbortSignal} signal
 */
export function showRooms(place, { namespace, room, all }, signal) {
  const start = element("a", { href: address("rooms", { all: true }) }, "Namespaces");
  if (namespace === undefined) {
    place.append(
      section("Namespaces", namespaces(!all, signal)),
      section("Fences", fences(signal)),
    );
  } else if (room === undefined) {
    place.append(
      way(start, element("b", {}, namespace)),
      element(
        "div",
        { class: "halves" },
        section("Rooms", rooms(namespace, signal)),
        section("Sockets", sockets(namespace, signal)),
      ),
    );
  } else {
    place.append(
      way(start, namespaceLink(namespace), element("b", {}, room)),
      element(
        "div",
        { class: "halves first-wide" },
        section("Events", live(namespace, room, signal)),
        section("Members", members(namespace, room, signal)),
      ),
    );
  }
}

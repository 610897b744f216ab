// @ts-check
// The Explain view: a timeline for a socket, identity, offset or key that shows what was delivered.

import { disconnect, revoke } from "./actions.js";
import { read } from "./api.js";
import { hostsRead } from "./cluster.js";
import { element, note, section } from "./dom.js";
import { address, namespaceLink, roomLink } from "./links.js";
import { withHostNames } from "./names.js";
import { keep, wake } from "./poll.js";
import { shortened, time } from "./words.js";

const SOCKET_MS = 5000;
// An explanation queries all nodes, so refresh rarely. The button refreshes immediately.
const EXPLAIN_MS = 60000;
const DATA_SHOWN = 400;

/** The query fields: URL parameter, label and placeholder. */
const FIELDS = [
  ["socket", "Socket", "socket ID"],
  ["identity", "Identity", "client identity"],
  ["offset", "Offset", "event offset"],
  ["key", "Key", "idempotency key"],
];

/** @param {import("./links.js").Parameters} parameters */
function form(parameters) {
  const field = (/** @type {string[]} */ [name, title, hint]) =>
    element(
      "label",
      {},
      title,
      element("input", {
        name,
        placeholder: hint,
        value: parameters[name],
        autocomplete: "off",
        spellcheck: "false",
      }),
    );
  const namespace = field(["namespace", "Namespace", "/"]);
  const made = element(
    "form",
    { class: "asked" },
    namespace,
    ...FIELDS.map(field),
    element("button", { class: "main" }, "Explain"),
  );
  made.onsubmit = (event) => {
    event.preventDefault();
    const fields = Array.from(made.querySelectorAll("input"));
    const given = fields.map(({ name, value }) => [name, value.trim() || undefined]);
    const goal = address("explain", Object.fromEntries(given));
    if (goal === location.hash) wake();
    else location.hash = goal;
  };
  return made;
}

/** @param {import("./answers.js").Explained} explained */
function told({ lines, verdict }) {
  if (lines.length === 0 && !verdict) {
    return [note("soft", "No records found. They may have expired, or the query matches nothing.")];
  }
  const line = (/** @type {import("./answers.js").Explained["lines"][number]} */ one) =>
    element(
      "li",
      { class: one.level },
      element("time", {}, one.at_ms === null ? "" : time(one.at_ms)),
      element("span", {}, withHostNames(one.text)),
    );
  return [
    verdict && element("p", { class: "verdict" }, withHostNames(verdict)),
    element("ol", { class: "story" }, ...lines.map(line)),
  ];
}

/** @param {string | null | undefined} identity a guest has none, and cannot be revoked */
const revokeButton = (identity) =>
  identity &&
  element(
    "button",
    { type: "button", class: "danger", onclick: () => revoke(identity) },
    "Revoke user…",
  );

/**
 * @param {string} namespace
 * @param {import("./answers.js").Socket | undefined} socket
 */
function facts(namespace, socket) {
  if (!socket) return [note("soft", "This socket's session has ended or never existed.")];
  const { id, identity, connected, rooms, data } = socket;
  const others = rooms.filter((room) => room !== id);
  const fact = (/** @type {string} */ name, /** @type {import("./dom.js").Child[]} */ ...values) =>
    element("div", {}, element("dt", {}, name), element("dd", {}, ...values));
  const state = element(
    "b",
    { class: connected ? "state good" : "state away" },
    connected ? "connected" : "away: disconnected but recoverable",
  );
  return [
    element(
      "dl",
      { class: "facts" },
      fact("State", state),
      fact("Identity", identity ?? "none"),
      fact("Socket", element("code", {}, id)),
      fact("Namespace", namespaceLink(namespace)),
      fact(
        "Rooms",
        element("span", { class: "links" }, ...others.map((room) => roomLink(namespace, room))),
        others.length === 0 && "only its own room",
      ),
      fact("Data", element("code", {}, shortened(JSON.stringify(data), DATA_SHOWN))),
    ),
    element(
      "button",
      { type: "button", class: "danger", onclick: () => disconnect(namespace, socket) },
      "Disconnect…",
    ),
    revokeButton(identity),
  ];
}

/**
 * @param {Element} place
 * @param {import("./links.js").Parameters} parameters
 * @param {AbortSignal} signal
 */
export function showExplain(place, parameters, signal) {
  const { namespace = "/", socket, identity } = parameters;
  place.append(section("Why did an event not arrive?", form(parameters)));
  if (!FIELDS.some(([name]) => parameters[name])) {
    const hint =
      "Enter a socket, identity, offset or key. Combine an offset or key with a socket or " +
      "identity to see whether that client received that event.";
    place.append(note("soft", hint));
    return;
  }
  const answer = element("div", {});
  const explain = async () =>
    (await Promise.all([read("/v1/explain", { namespace, ...parameters }), hostsRead]))[0];
  keep(answer, EXPLAIN_MS, explain, told, signal);
  if (!socket) {
    if (identity) {
      const user = [element("b", {}, identity), revokeButton(identity)];
      place.append(section("User", element("div", { class: "bar-above" }, ...user)));
    }
    place.append(section("Timeline", answer));
    return;
  }
  const card = element("div", {});
  const find = async () => {
    /** @type {{sockets: import("./answers.js").Socket[]}} */
    const { sockets } = await read("/v1/sockets", { namespace, room: socket });
    // Other sockets can be members of this socket's room.
    return sockets.find(({ id }) => id === socket);
  };
  keep(card, SOCKET_MS, find, (found) => facts(namespace, found), signal);
  const halves = element("div", { class: "halves" }, section("Timeline", answer));
  halves.append(section("Socket", card));
  place.append(halves);
}

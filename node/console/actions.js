// @ts-check
// Actions that change the cluster. Each opens a confirmation dialog that describes the effect,
// focuses the Cancel button, and then shows the result or the error.

import { Refusal, act } from "./api.js";
import { cluster } from "./cluster.js";
import { byId, element, note, patch } from "./dom.js";
import { nodeName, withHostNames } from "./names.js";
import { wake } from "./poll.js";
import { capitalised, several } from "./words.js";

/**
 * @typedef {object} Question
 * @property {string} title
 * @property {import("./dom.js").Child[]} says the description of the effect
 * @property {string} button
 * @property {() => Promise<string>} act runs the action and returns a success message
 */

/** @param {unknown} error */
function failure(error) {
  const why = error instanceof Refusal ? error : new Refusal(0, "incomplete response");
  const message = withHostNames(why.message);
  if (why.uncertain) return note("away", `Outcome unknown: ${message}. Repeat the request.`);
  return note("bad", why.denied ? `Not applied: ${message}.` : `Failed: ${message}`);
}

/** @param {Question} question */
function ask({ title, says, button, act: carryOut }) {
  const dialog = /** @type {HTMLDialogElement} */ (byId("dialog"));
  const close = element("button", {
    type: "button",
    autofocus: true,
    onclick: () => dialog.close(),
  });
  const go = element("button", { type: "button", class: "danger" }, button);
  const outcome = element("div", { role: "status" });
  close.textContent = "Cancel";
  go.onclick = async () => {
    go.disabled = true;
    patch(outcome, [note("soft", "Sending request…")]);
    try {
      patch(outcome, [note("good", await carryOut())]);
      go.remove();
      wake();
    } catch (error) {
      patch(outcome, [failure(error)]);
      // The same token would be denied again, and nodes raise an alert on repeated denials.
      go.disabled = error instanceof Refusal && error.denied;
    }
    close.textContent = "Close";
    close.focus();
  };
  const heading = element("h2", { id: "dialog-title" }, title);
  const buttons = element("div", { class: "buttons" }, close, go);
  dialog.replaceChildren(heading, ...says.filter((said) => said instanceof Node), outcome, buttons);
  dialog.showModal();
}

/** @param {import("./dom.js").Child[]} words */
const paragraph = (...words) => element("p", {}, ...words);

/** @param {number} id the node to stop; returns a warning if the cluster would lose its quorum */
function warning(id) {
  const voters = (cluster.status?.nodes ?? []).filter(({ votes }) => votes);
  const left = voters.filter((node) => node.up && node.id !== id).length;
  const needed = Math.floor(voters.length / 2) + 1;
  if (left >= needed || !voters.some((node) => node.id === id)) return null;
  return note(
    "bad",
    `Only ${left} of ${voters.length} voters would remain, but a quorum needs ${needed}. ` +
      "No publish would be acknowledged until another voter is back.",
  );
}

/** @param {number} id */
export function drain(id) {
  const name = nodeName(id);
  const sessions = cluster.nodes.get(id)?.series?.now.sessions;
  const clients = sessions ? `Its ${several(sessions, "client")}` : "Its clients";
  ask({
    title: `Drain ${name}?`,
    says: [
      paragraph(
        `${clients} will reconnect to other nodes and recover without missing events. ` +
          "The node then exits and stays down until you or its supervisor restart it.",
      ),
      warning(id),
    ],
    button: `Drain ${name}`,
    act: async () => {
      await act("/v1/drain", {}, { node: id });
      return `${capitalised(name)} is draining.`;
    },
  });
}

/**
 * @param {import("./answers.js").Group} group
 * @param {number[]} able the nodes that can become its leader
 */
export function handOver({ group, leader }, able) {
  const options = able.map((id) => element("option", { value: id }, `node ${id}`));
  const choice = element("select", {}, ...options);
  ask({
    title: `Transfer leadership of group ${group}?`,
    says: [
      paragraph(
        `Node ${leader} leads group ${group}. The node that you select takes over shortly. ` +
          "Clients stay connected, and their publishes wait until the transfer is complete.",
      ),
      element("label", {}, "New leader ", choice),
    ],
    button: "Transfer",
    act: async () => {
      await act("/v1/transfer-leader", { group, to: Number(choice.value) }, { node: leader });
      return `Requested the transfer of group ${group} to node ${choice.value}.`;
    },
  });
}

/**
 * @param {string} namespace
 * @param {import("./answers.js").Socket} socket
 */
export function disconnect(namespace, { id, identity, rooms }) {
  const others = rooms.filter((room) => room !== id).length;
  ask({
    title: `Disconnect ${identity ?? "this socket"}?`,
    says: [
      paragraph(
        "Socket ",
        element("code", {}, id),
        ` in ${namespace} is disconnected permanently`,
        others > 0 && ` and leaves ${several(others, "room")}`,
        ".",
      ),
      paragraph(
        "The client's connection is closed, including its sockets in other namespaces. " +
          "Official Socket.IO clients do not reconnect automatically after this.",
      ),
    ],
    button: "Disconnect",
    act: async () => {
      await act("/v1/disconnect-sockets", { namespace, rooms: [id], close: true });
      return "The socket is disconnected.";
    },
  });
}

/** @param {string} identity */
export function revoke(identity) {
  ask({
    title: `Revoke ${identity}?`,
    says: [
      paragraph(
        "All sessions of this user end, in every namespace. " +
          "The tokens that the user has now are rejected until they expire.",
      ),
      paragraph(
        "The user can reconnect with a token that has a later issue time (iat), or where no " +
          "token is required. To keep the user out, first block the account in your login service.",
      ),
    ],
    button: "Revoke",
    act: async () => {
      await act("/v1/revoke", { identity });
      return "The user's tokens are revoked, and the sessions have ended.";
    },
  });
}

/**
 * @param {string} namespace
 * @param {import("./answers.js").Logged} logged
 * @param {string} preview the event's arguments, as the list shows them
 * @param {() => void} onDeleted
 */
export function deleteEvent(namespace, { offset, event }, preview, onDeleted) {
  ask({
    title: "Delete this event?",
    says: [
      paragraph(element("b", {}, event), " ", element("code", {}, preview)),
      paragraph(
        "Event ",
        element("code", {}, offset),
        ` in ${namespace} is removed permanently from the history and replays of all its rooms. `,
        "Those rooms get a notice, with which the web client removes the event from its pages.",
      ),
    ],
    button: "Delete",
    act: async () => {
      await act("/v1/delete-event", { namespace, offset });
      onDeleted();
      return "The event is deleted.";
    },
  });
}

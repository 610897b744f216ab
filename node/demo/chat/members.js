// The members of one room, kept up to date with `presence`.

import { explain } from "./room.js";

/**
 * @import {Connection, Sender} from "./connection.js"
 * @typedef {Sender & {id: string, state: string, status?: unknown}} Member
 */

export class Members {
  problem = "";
  /** @type {Map<string, Member>} By socket ID. */
  #sockets = new Map();
  /** The offset of the list. It is empty while the subscription is pending. */
  #offset = "";
  #connection;
  #room;
  #changed;

  /** @param {Connection} connection @param {string} room @param {() => void} changed */
  constructor(connection, room, changed) {
    this.#connection = connection;
    this.#room = room;
    this.#changed = changed;
    connection.socket.on("connect", () => this.#subscribe());
    connection.onEvent("presence", ({ origin, args: [diff] }) => origin === "server" && this.#apply(diff));
  }

  /** One socket of each user, preferably a connected one, sorted by name. */
  get users() {
    /** @type {Map<string, Member>} */
    const users = new Map();
    for (const member of this.#sockets.values()) {
      if (member.identity && users.get(member.identity)?.state !== "connected") users.set(member.identity, member);
    }
    return [...users].sort(([a], [b]) => a.localeCompare(b)).map(([, member]) => member);
  }

  /** The demo reads only the first page of members. */
  async #subscribe() {
    this.#offset = "";
    const reply = await this.#connection.request("presence", this.#room);
    this.problem = reply.ok ? "" : explain(`see the members of ${this.#room}`, reply.error);
    this.#offset = reply.offset ?? "";
    this.#sockets.clear();
    for (const member of reply.members ?? []) this.#sockets.set(member.id, member);
    this.#changed();
  }

  /** @param {any} diff */
  #apply(diff) {
    if (!this.#offset) return;
    if (diff.more || diff.from !== this.#offset) return this.#subscribe();
    this.#offset = diff.offset;
    /** @param {string} id @param {object} fields */
    const update = (id, fields) => Object.assign(this.#sockets.get(id) ?? {}, fields);
    for (const id of diff.leave ?? []) this.#sockets.delete(id);
    for (const member of diff.join ?? []) this.#sockets.set(member.id, member);
    for (const id of diff.away ?? []) update(id, { state: "away" });
    for (const id of diff.back ?? []) update(id, { state: "connected" });
    for (const fields of diff.update ?? []) update(fields.id, fields);
    this.#changed();
  }
}

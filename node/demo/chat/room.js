// One room's messages, each once and in order: live events, scroll-back, and catching up after a lost session.

/**
 * @import {Connection, RoomEvent} from "./connection.js"
 * @typedef {RoomEvent & {text: string}} Message
 */

const PAGE_SIZE = 30;
const TEXT_LENGTH_MAX = 2000;

/** @param {{events: (RoomEvent & {event: string})[]}} page */
const chatEvents = (page) => page.events.filter(({ event }) => event === "chat");

export class Room {
  /** @type {Message[]} Oldest first. */
  messages = [];
  unread = 0;
  hasOlder = true;
  loading = false;
  /** Whether the cluster has dropped events that this page could otherwise show. */
  incomplete = false;
  /** Why the room cannot be used fully. */
  problem = "";
  #seen = new Set();
  /** The offsets between which `messages` has every message. They are empty before the first join. */
  #oldest = "";
  #newest = "";
  /** @type {RoomEvent[] | null} Live events that wait until the room has caught up. */
  #held = null;
  #attempt = 0;
  #refresh = 0;
  /** @type {Promise<any>} The first join, followed by the messages to send. */
  #queue;
  #connection;
  #changed;

  /**
   * The name of a direct message's room comes from the login server.
   * @param {Connection} connection @param {{name?: string, peer?: string}} target @param {() => void} changed
   */
  constructor(connection, { name = "", peer = "" }, changed) {
    this.name = name;
    this.peer = peer;
    this.#connection = connection;
    this.#changed = changed;
    this.#queue = this.enter();
  }

  /** Joins the room, and reads the events that were published while the socket was not a member. */
  async enter() {
    const attempt = ++this.#attempt;
    if (this.#newest) this.#held ??= [];
    const joined = await this.#join();
    if (attempt !== this.#attempt) return;
    if (!joined.ok) return this.#fail("join this room", joined.error);
    this.problem = "";
    this.#oldest ||= joined.offset;
    this.#newest ||= joined.offset;
    if (this.#held) await this.#catchUp(attempt);
    if (this.messages.length < PAGE_SIZE) await this.loadOlder();
    this.#changed();
  }

  async #join() {
    if (!this.peer) return this.#connection.request("join", this.name);
    const { room, token, expires_in, error } = await this.#connection.roomToken(this.peer);
    if (error) return { ok: false, error: { message: error } };
    this.name = room;
    clearTimeout(this.#refresh);
    this.#refresh = setTimeout(() => this.enter(), (expires_in * 1000) / 2);
    return this.#connection.request("join", room, { token });
  }

  /** @param {number} attempt */
  async #catchUp(attempt) {
    for (let more = true; more; ) {
      const page = await this.#connection.request("history", this.name, { after: this.#newest });
      if (attempt !== this.#attempt) return;
      if (!page.ok) {
        this.#fail("read this room's history", page.error);
        break;
      }
      this.#append(chatEvents(page));
      this.incomplete ||= !page.complete;
      this.#newest = page.offset;
      more = page.more;
    }
    this.#append(this.#held ?? []);
    this.#held = null;
  }

  async loadOlder() {
    if (this.loading || !this.hasOlder || !this.#oldest) return;
    this.loading = true;
    this.#changed();
    // A page can be short, or contain only events that are not messages.
    for (let count = 0; this.hasOlder && count < PAGE_SIZE; ) {
      const page = await this.#connection.request("history", this.name, { before: this.#oldest, last: PAGE_SIZE });
      if (!page.ok) {
        this.#fail("read this room's history", page.error);
        break;
      }
      const older = this.#newMessages(chatEvents(page));
      this.messages.unshift(...older);
      count += older.length;
      this.#oldest = page.offset;
      this.hasOlder = page.more;
      this.incomplete ||= !page.more && !page.complete;
    }
    this.loading = false;
    this.#changed();
  }

  /** Sends one message at a time, so that retries keep the order. The key prevents duplicates. @param {string} text */
  send(text) {
    const key = crypto.getRandomValues(new Uint32Array(4)).join("-");
    const publish = () => this.#connection.request("publish", { rooms: [this.name], key }, "chat", { text });
    this.#queue = this.#queue.then(publish).then(async (reply) => {
      if (!this.peer || reply.error?.code !== "forbidden") return reply;
      // The permissions of the room token have ended with the token, or with the previous session.
      await this.enter();
      return publish();
    });
    return this.#queue;
  }

  /** @param {RoomEvent} event */
  receive(event) {
    if (this.#held) this.#held.push(event);
    else this.#append([event]);
    this.#changed();
  }

  /** @param {RoomEvent[]} events */
  #append(events) {
    for (const message of this.#newMessages(events)) {
      this.messages.push(message);
      this.unread += 1;
      this.#oldest ||= message.offset;
      this.#newest = message.offset;
    }
  }

  /** Skips duplicates and malformed events. @param {RoomEvent[]} events @returns {Message[]} */
  #newMessages(events) {
    return events.flatMap((event) => {
      const text = event.args[0]?.text;
      if (typeof text !== "string" || this.#seen.has(event.offset)) return [];
      this.#seen.add(event.offset);
      return [{ ...event, args: [], text: text.slice(0, TEXT_LENGTH_MAX) }];
    });
  }

  /** @param {string} action @param {{code?: string, message: string}} error */
  #fail(action, error) {
    this.problem = explain(action, error);
    this.#changed();
  }
}

export const POLICY_HINT = "To restore the demo's policy, delete policy.toml in the data directory and restart.";

/** @param {string} action @param {{code?: string, message: string}} error */
export function explain(action, { code, message }) {
  return code === "forbidden" ? `The policy does not let you ${action}. ${POLICY_HINT}` : `Cannot ${action}: ${message}.`;
}

// What the page shows of one room: its messages, the unread count, and the users who are typing.

import { directRoom } from "./login.js";
import { explain } from "./view.js";

/**
 * @import {RoomEvent, Subscription} from "@roomcast/client"
 * @import {Chat, Events} from "./app.js"
 * @import {Profile} from "./login.js"
 * @typedef {RoomEvent<Events, Profile>} ChatEvent
 * @typedef {Pick<ChatEvent, "id" | "at" | "origin" | "sender"> & {text: string}} Message
 */

const PAGE_SIZE = 30;
const TEXT_LENGTH_MAX = 2000;
export const TYPING_MS = 4000;

/** Any client can publish to a room, so other events and malformed ones are skipped. @param {ChatEvent} event @returns {Message[]} */
const toMessages = ({ id, name, data, at, origin, sender }) =>
  name === "chat" && typeof data?.text === "string" ? [{ id, at, origin, sender, text: data.text.slice(0, TEXT_LENGTH_MAX) }] : [];

export class Conversation {
  /** @type {Message[]} Oldest first. */
  messages = [];
  /** @type {Map<string, number>} The users who are typing, each with the timer that removes the entry. */
  typing = new Map();
  unread = 0;
  hasOlder = true;
  loading = false;
  /** Whether the cluster has dropped events that this page could otherwise show. */
  incomplete = false;
  /** Why the room cannot be used fully. */
  problem = "";
  /** @type {Subscription<Events, Profile> | undefined} */
  #subscription;
  /** @type {Subscription<Events, Profile> | undefined} The latest subscription, also while a withdrawn permission pauses it. */
  #latest;
  #chat;

  /** @param {Chat} chat @param {{name?: string, peer?: string}} target */
  constructor(chat, { name = "", peer = "" }) {
    this.name = name;
    this.peer = peer;
    this.#chat = chat;
    /** After this promise, a direct message has its room's name from the login server. */
    this.entered = this.#enter();
  }

  /** Repeats a failed join or history request, because the policy may have changed. */
  retry() {
    if (!this.problem) return;
    this.problem = "";
    if (this.#subscription) this.loadOlder();
    else this.entered = this.#enter();
  }

  async #enter() {
    /** @param {unknown} error */
    const onError = (error) => {
      this.#subscription = undefined;
      this.#update({ problem: explain("join this room", error) });
    };
    try {
      this.name ||= (await directRoom(this.#chat.user, this.peer)).room;
    } catch (error) {
      return onError(error);
    }
    // The option `last` would make the subscription fail in a room without the permission `history`.
    this.#latest?.unsubscribe();
    this.#subscription = this.#latest = this.#chat.client.subscribe(this.name, {
      onEvent: (event) => toMessages(event).forEach((message) => this.#append(message)),
      onDelete: ({ id }) => this.#update({ messages: this.messages.filter((message) => message.id !== id) }),
      onSignal: ({ name, sender }) => name === "typing" && this.#setTyping(sender?.identity, true),
      onGap: () => this.#update({ incomplete: true }),
      onError,
      onResume: () => {
        this.#subscription = this.#latest;
        this.#update({ problem: "" });
      },
    });
    // The messages of an ended subscription stay until the history can replace them.
    const stale = new Set(this.messages);
    const reload = () => {
      this.#update({ messages: this.messages.filter((message) => !stale.has(message)), hasOlder: true, incomplete: false });
      this.loadOlder();
    };
    this.#subscription.ready.then(reload, () => {});
  }

  async loadOlder() {
    if (this.loading || !this.hasOlder) return;
    this.#update({ loading: true });
    try {
      // A page can contain events that are not messages.
      for (let count = 0; this.#subscription && this.hasOlder && count < PAGE_SIZE; ) {
        const { events, more, complete } = await this.#subscription.loadOlder(PAGE_SIZE);
        const older = events.flatMap(toMessages);
        this.messages.unshift(...older);
        count += older.length;
        this.hasOlder = more;
        this.incomplete ||= !more && !complete;
      }
    } catch (error) {
      this.problem ||= explain("read this room's history", error);
    }
    this.#update({ loading: false });
  }

  /** @param {Message} message */
  #append(message) {
    this.messages.push(message);
    this.#setTyping(message.sender?.identity, false);
    this.#update({ unread: this.unread + 1 });
  }

  /** @param {string | null | undefined} name @param {boolean} isTyping */
  #setTyping(name, isTyping) {
    if (!name || name === this.#chat.user.name) return;
    clearTimeout(this.typing.get(name));
    if (isTyping) this.typing.set(name, setTimeout(() => this.#setTyping(name, false), TYPING_MS));
    if (isTyping || this.typing.delete(name)) this.#chat.render();
  }

  /** @param {Partial<Conversation>} fields */
  #update(fields) {
    Object.assign(this, fields);
    this.#chat.render();
  }
}

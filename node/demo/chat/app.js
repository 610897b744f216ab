// The chat of `roomcast dev --mode production`. It has no backend: the policy and the tokens of
// the login server decide what each user may do.

import { Conversation, TYPING_MS } from "./conversation.js";
import { directRoom, loginToken } from "./login.js";
import { byId, explain, input, onSubmit, showMembers, showNotice, showRoom, showRooms, showState } from "./view.js";

/**
 * @import {Client} from "@roomcast/client"
 * @import {ChatEvent} from "./conversation.js"
 * @import {Profile, User} from "./login.js"
 * @typedef {{chat: {text: string}, invite: string, typing: undefined}} Events
 */

/** @type {typeof import("@roomcast/client")} The global of roomcast.min.js. */
const Roomcast = Reflect.get(globalThis, "Roomcast");
const query = new URLSearchParams(location.search);

/** Invitations are ignored while this many rooms are open. The user can still open more. */
const INVITED_ROOMS_MAX = 50;
/** A new page reads this many earlier invitations. */
const INVITATIONS_MAX = 10_000;

export class Chat {
  /** The direct messages whose peer this page has invited. */
  #invited = new Set();
  /** @type {Set<() => void>} The methods whose subscription the policy has denied. They run again after a reconnect. */
  #retries = new Set();
  #typedAt = 0;

  /** @param {User} user */
  constructor(user) {
    this.user = user;
    this.inbox = `user:${user.name}`;
    /** @type {Client<Events, Profile>} */
    this.client = new Roomcast.Client(document.body.dataset.cluster ?? "/", {
      getToken: ({ room }) => (room ? this.roomToken(room) : loginToken(user)),
      needsRoomToken: (name) => this.rooms.some((room) => room.peer && room.name === name),
      // A message waits through an outage, but not beyond the five minutes for which the cluster remembers its key.
      timeout: 240_000,
      socket: { transports: (query.get("transports") ?? "websocket").split(",") },
    });
    const first = query.get("room") || "lobby";
    const names = [...new Set(["lobby", "announcements", first])];
    /** @type {Conversation[]} */
    this.rooms = names.map((name) => new Conversation(this, { name }));
    this.current = this.rooms[names.indexOf(first)];
    this.client.state.subscribe((state) => {
      showState(state);
      if (state.status !== "connected") return;
      for (const room of this.rooms) room.retry();
      for (const watch of this.#retries) watch.call(this);
      this.#retries.clear();
    });
    this.watchMembers();
    this.watchInbox();
    this.render();
  }

  /** Only direct messages have room tokens. @param {string} name */
  async roomToken(name) {
    const peer = this.rooms.find((room) => room.name === name)?.peer;
    return peer ? (await directRoom(this.user, peer)).token : null;
  }

  watchMembers() {
    this.client.presence("lobby").subscribe((members) => {
      showMembers(members, this.user, (peer) => this.open(this.direct(peer)));
      if (members.error && !members.error.retrying) this.#retries.add(this.watchMembers);
    });
  }

  async watchInbox() {
    const inbox = this.client.subscribe(this.inbox, {
      onEvent: (event) => this.accept(event, 1),
      onGap: () => {}, // The user can still open a conversation from the member list.
      onError: (error) => error.retrying || this.#retries.add(this.watchInbox),
    });
    const page = await inbox.ready.then(() => inbox.loadOlder(INVITATIONS_MAX)).catch(console.error);
    for (const event of page?.events ?? []) this.accept(event, 0);
  }

  /**
   * An invitation names no room and carries no token, so it can only open a conversation with its
   * verified sender. The sender's own copy names the peer, for the sender's other windows.
   * @param {ChatEvent} invitation @param {number} unread
   */
  accept({ name, sender, data }, unread) {
    const peer = sender?.identity === this.user.name ? data : sender?.identity;
    if (name !== "invite" || !peer || typeof peer !== "string") return;
    if (this.rooms.length >= INVITED_ROOMS_MAX || this.rooms.some((room) => room.peer === peer)) return;
    this.direct(peer).unread = unread;
    this.render();
  }

  /** @param {string} peer */
  direct(peer) {
    let room = this.rooms.find((room) => room.peer === peer);
    if (!room) this.rooms.push((room = new Conversation(this, { peer })));
    return room;
  }

  /** @param {string} text */
  async send(text) {
    const room = this.current;
    showNotice("");
    this.#typedAt = 0;
    try {
      room.retry();
      await room.entered;
      if (!room.name) throw new Error("the login server has not provided the room");
      await this.client.publish(room.name, "chat", { text });
    } catch (error) {
      if (room === this.current) input("say").value ||= text;
      return showNotice(explain("send this message", error));
    }
    if (!room.peer || this.#invited.has(room)) return;
    await this.client.publish([`user:${room.peer}`, this.inbox], "invite", room.peer).then(
      () => this.#invited.add(room),
      (error) => showNotice(explain(`invite ${room.peer}`, error)),
    );
  }

  signalTyping() {
    const { name } = this.current;
    // The policy allows only `chat` in the announcements.
    if (!name || name === "announcements" || Date.now() - this.#typedAt < TYPING_MS / 2) return;
    this.#typedAt = Date.now();
    this.client.signal(name, "typing");
  }

  /** @param {Conversation} room */
  open(room) {
    this.current = room;
    room.retry();
    showNotice("");
    this.render();
  }

  render() {
    this.current.unread = 0;
    showRooms(this.rooms, this.current, (room) => this.open(room));
    showRoom(this.current, this.user);
  }
}

/** @param {User} user */
function start(user) {
  sessionStorage.setItem("user", JSON.stringify(user));
  document.body.classList.add("signed-in");
  byId("user").textContent = user.name;
  const chat = new Chat(user);
  onSubmit("say-form", () => {
    const text = input("say").value.trim();
    input("say").value = "";
    byId("scroll").scrollTop = byId("scroll").scrollHeight;
    if (text) chat.send(text);
  });
  byId("say").oninput = () => chat.signalTyping();
  byId("own-status").onchange = () => chat.client.setStatus(input("own-status").value.trim() || null);
  byId("older").onclick = () => chat.current.loadOlder();
  byId("scroll").onscroll = () => byId("scroll").scrollTop < 40 && !chat.current.problem && chat.current.loadOlder();
  byId("sign-out").onclick = () => {
    sessionStorage.removeItem("user");
    location.reload();
  };
}

const saved = sessionStorage.getItem("user");
if (saved) start(JSON.parse(saved));
input("name").value = query.get("nick") ?? "";
onSubmit("sign-in", () => start({ name: input("name").value.trim(), moderator: input("moderator").checked }));

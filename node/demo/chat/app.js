// The chat of `roomcast dev --mode production`. It has no backend: policy.toml and the tokens of
// the login server decide what each user may do.

import { Connection } from "./connection.js";
import { Members } from "./members.js";
import { Room, explain } from "./room.js";
import { byId, input, onSubmit, showMembers, showNotice, showRoom, showRooms, showState } from "./view.js";

/** @import {RoomEvent, User} from "./connection.js" */

/** Invitations are ignored while this many rooms are open. The user can still open more. */
const INVITED_ROOMS_MAX = 50;

class Chat {
  /** The direct messages whose peer this page has invited. */
  #invited = new Set();

  /** @param {User} user */
  constructor(user) {
    this.user = user;
    this.inbox = `user:${user.name}`;
    this.connection = new Connection(document.body.dataset.cluster ?? "", user);
    this.members = new Members(this.connection, "lobby", () => this.renderMembers());
    const first = new URLSearchParams(location.search).get("room") || "lobby";
    const names = [...new Set(["lobby", "announcements", first])];
    this.rooms = names.map((name) => new Room(this.connection, { name }, () => this.render()));
    this.current = this.rooms[names.indexOf(first)];
    this.listen();
    this.render();
  }

  listen() {
    const { connection } = this;
    const { socket } = connection;
    /** @param {string[]} names */
    const named = (names) => this.rooms.filter((room) => names.includes(room.name));
    connection.onEvent("chat", (event) => named(event.rooms).forEach((room) => room.receive(event)));
    connection.onEvent("invite", (event) => this.accept(event, 1));
    // A room token has expired, or the policy has changed.
    connection.onEvent("left", ({ origin, args }) => origin === "server" && named(args.flat()).forEach((room) => room.enter()));
    socket.on("connect", () => {
      showState("live", "Connected");
      if (!socket.recovered) this.startSession();
    });
    /** @param {string} reason */
    const offline = (reason) => {
      if (socket.active) return showState("away", "Reconnecting…");
      showState("failed", "Disconnected");
      showNotice(`The session has ended (${reason}). Reload the page to connect again.`);
    };
    socket.on("disconnect", offline);
    socket.on("connect_error", (error) => offline(error.message));
  }

  /** A new session has no rooms and no status, and may have missed invitations. */
  async startSession() {
    for (const room of this.rooms) room.enter();
    if (input("own-status").value) this.setStatus();
    for (let query = {}, more = true; more; ) {
      const page = await this.connection.request("history", this.inbox, query);
      for (const entry of page.events ?? []) if (entry.event === "invite") this.accept(entry, 0);
      [query, more] = [{ after: page.offset }, page.more];
    }
  }

  /**
   * An invitation names no room and carries no token, so it can only open a conversation with its
   * verified sender. The sender's own copy names the peer, for the sender's other windows.
   * @param {RoomEvent} invitation @param {number} unread
   */
  accept({ rooms, sender, args }, unread) {
    const peer = sender?.identity === this.user.name ? args[0] : sender?.identity;
    if (!rooms.includes(this.inbox) || !peer || typeof peer !== "string") return;
    if (this.rooms.length >= INVITED_ROOMS_MAX || this.rooms.some((room) => room.peer === peer)) return;
    this.direct(peer).unread = unread;
    this.render();
  }

  /** @param {string} peer */
  direct(peer) {
    let room = this.rooms.find((room) => room.peer === peer);
    if (!room) this.rooms.push((room = new Room(this.connection, { peer }, () => this.render())));
    return room;
  }

  /** @param {string} text */
  async send(text) {
    const room = this.current;
    showNotice("");
    const reply = await room.send(text);
    if (!reply.ok) {
      if (room === this.current) input("say").value ||= text;
      showNotice(explain("send this message", reply.error));
    } else if (room.peer && !this.#invited.has(room)) {
      const rooms = [`user:${room.peer}`, this.inbox];
      const invited = await this.connection.request("publish", { rooms }, "invite", room.peer);
      if (invited.ok) this.#invited.add(room);
      else showNotice(explain(`invite ${room.peer}`, invited.error));
    }
  }

  async setStatus() {
    const reply = await this.connection.request("status", input("own-status").value.trim() || null);
    if (!reply.ok) showNotice(explain("set your status", reply.error));
  }

  /** @param {Room} room */
  open(room) {
    this.current = room;
    if (room.problem) room.enter();
    showNotice("");
    this.render();
  }

  render() {
    this.current.unread = 0;
    showRooms(this.rooms, this.current, (room) => this.open(room));
    showRoom(this.current, this.user);
  }

  renderMembers() {
    showMembers(this.members, this.user, (peer) => this.open(this.direct(peer)));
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
  byId("own-status").onchange = () => chat.setStatus();
  byId("older").onclick = () => chat.current.loadOlder();
  byId("scroll").onscroll = () => byId("scroll").scrollTop < 40 && !chat.current.problem && chat.current.loadOlder();
  byId("sign-out").onclick = () => {
    sessionStorage.removeItem("user");
    location.reload();
  };
  // A closed window leaves the member list immediately.
  addEventListener("pagehide", () => chat.connection.socket.disconnect());
  addEventListener("pageshow", (event) => event.persisted && location.reload());
}

const saved = sessionStorage.getItem("user");
if (saved) start(JSON.parse(saved));
input("name").value = new URLSearchParams(location.search).get("nick") ?? "";
onSubmit("sign-in", () => start({ name: input("name").value.trim(), moderator: input("moderator").checked }));

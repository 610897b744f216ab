// Draws the chat. Text from users only ever becomes text nodes.

/**
 * @import {ConnectionState, PresenceState, RoomcastError, Sender} from "@roomcast/client"
 * @import {Conversation, Message} from "./conversation.js"
 * @import {Profile, User} from "./login.js"
 */

const POLICY_HINT = "To restore the demo's policy, delete cluster.toml in the data directory and restart.";

/** @param {string} action @param {unknown} error */
export function explain(action, error) {
  const { code, message } = /** @type {RoomcastError} */ (error);
  return code === "forbidden" ? `The policy does not let you ${action}. ${POLICY_HINT}` : `Cannot ${action}: ${message}.`;
}

/** @param {string} id */
export const byId = (id) => /** @type {HTMLElement} */ (document.getElementById(id));
/** @param {string} id */
export const input = (id) => /** @type {HTMLInputElement} */ (byId(id));

/** @param {string} id @param {() => void} handler */
export function onSubmit(id, handler) {
  byId(id).onsubmit = (event) => {
    event.preventDefault();
    handler();
  };
}

/** @param {string} tag @param {string} className @param {(Node | string)[]} children */
function element(tag, className, ...children) {
  const created = document.createElement(tag);
  created.className = className;
  created.append(...children);
  return created;
}

/** @param {string} name */
function avatar(name) {
  const letters = [...name];
  const circle = element("span", "avatar", letters[0].toUpperCase());
  const hue = letters.reduce((sum, letter) => (sum * 31 + letter.charCodeAt(0)) % 360, 7);
  circle.style.setProperty("--hue", String(hue));
  circle.ariaHidden = "true";
  return circle;
}

/** @param {Sender<Profile>} [sender] */
const badge = (sender) => (sender?.data?.role === "moderator" ? element("span", "badge", "moderator") : "");

/** Shows the server's time of a message, with the date unless that is today. @param {number} at */
function time(at) {
  const date = new Date(at);
  const isToday = date.toDateString() === new Date().toDateString();
  const text = date.toLocaleString([], { dateStyle: isToday ? undefined : "medium", timeStyle: "short" });
  return Object.assign(element("time", "", text), { dateTime: date.toISOString() });
}

/** @param {Message} message */
function messageItem({ sender, origin, text, at }) {
  // These labels look different from a name, because a user could choose the name "server".
  const label = origin === "server" ? "server" : "unknown sender";
  const who = sender?.identity ? element("bdi", "who", sender.identity) : element("span", "who badge", label);
  const body = element("div", "", element("p", "by", who, badge(sender), time(at)), element("p", "what", text));
  return element("li", "", avatar(sender?.identity || "?"), body);
}

/** @type {{messages?: Message[], first?: Message, count: number}} */
let shown = { count: 0 };

let height = 0;

/** A hint or an on-screen keyboard shrinks the list. The newest visible message stays in view. */
function followHeight() {
  const scroll = byId("scroll");
  scroll.scrollTop += Math.max(0, height - scroll.clientHeight);
  height = scroll.clientHeight;
}
new ResizeObserver(followHeight).observe(byId("scroll"));

/** Adds new messages at both ends, and keeps the reader's position. @param {Conversation} room */
function showMessages(room) {
  const [list, scroll, { messages }] = [byId("lines"), byId("scroll"), room];
  if (shown.messages !== messages) {
    list.replaceChildren();
    shown = { count: 0 };
  }
  // The observer misses a hint that disappears and returns within one frame.
  followHeight();
  const fromEnd = scroll.scrollHeight - scroll.scrollTop;
  const following = fromEnd - height < 40;
  const start = shown.first ? messages.indexOf(shown.first) : 0;
  const end = room.incomplete ? "Some messages are no longer retained" : "The conversation starts here";
  byId("older").textContent = room.loading ? "Loading…" : room.hasOlder ? "Load older messages" : end;
  input("older").disabled = room.loading || !room.hasOlder;
  byId("older").hidden = Boolean(room.problem);
  list.prepend(...messages.slice(0, start).map(messageItem));
  if (start > 0) scroll.scrollTop = scroll.scrollHeight - fromEnd;
  list.append(...messages.slice(start + shown.count).map(messageItem));
  if (following) scroll.scrollTop = scroll.scrollHeight;
  shown = { messages, first: messages[0], count: messages.length };
}

/** @param {Conversation} room */
const title = (room) => (room.peer ? `@ ${room.peer}` : `# ${room.name}`);

/** @param {Conversation} room @param {User} user */
export function showRoom(room, user) {
  const moderated = room.name === "announcements";
  const topic = moderated ? "Everyone reads. Only moderators publish." : "Names come from the senders' tokens.";
  byId("title").textContent = title(room);
  byId("topic").textContent = room.peer ? "Only the two of you get a token for this room." : topic;
  const last = room.messages.at(-1);
  const anonymous = last?.origin === "client" && !last.sender;
  const hint = `Names appear only on new messages in rooms with the permission "sender". ${POLICY_HINT}`;
  byId("problem").textContent = room.problem || (anonymous ? hint : "");
  // The nodes enforce this rule. The page only avoids a pointless attempt.
  const readOnly = moderated && !user.moderator;
  input("say").disabled = input("send").disabled = readOnly;
  input("say").placeholder = readOnly ? "Only moderators can publish here" : `Message ${title(room)}`;
  const [typist, ...others] = room.typing.keys();
  byId("typing").replaceChildren(...(typist ? [element("bdi", "", typist), others.length ? ` and ${others.length} more are typing…` : " is typing…"] : []));
  showMessages(room);
}

/** Rooms are only ever appended. @param {Conversation[]} rooms @param {Conversation} current @param {(room: Conversation) => void} open */
export function showRooms(rooms, current, open) {
  const list = byId("rooms");
  for (const room of rooms.slice(list.children.length)) {
    const button = element("button", "", element("bdi", "name", title(room)), element("span", "unread"));
    button.onclick = () => open(room);
    list.append(element("li", "", button));
  }
  list.querySelectorAll(".unread").forEach((unread, index) => {
    unread.textContent = String(rooms[index].unread || "");
    list.children[index].ariaCurrent = String(rooms[index] === current);
  });
}

/** @param {PresenceState<Profile>} members @param {User} user @param {(peer: string) => void} open */
export function showMembers({ users, error }, user, open) {
  const sorted = [...users].sort((a, b) => (a.identity ?? "").localeCompare(b.identity ?? ""));
  const items = sorted.flatMap((member) => {
    const { identity, state, status } = member;
    if (!identity) return [];
    const own = identity === user.name;
    const note = state === "away" ? "away" : typeof status === "string" ? status : own ? "you" : "";
    const by = element("span", "by", element("bdi", "name", identity), badge(member));
    const button = element("button", state, avatar(identity), element("span", "about", by, element("small", "", note)));
    button.toggleAttribute("disabled", own);
    button.onclick = () => open(identity);
    return element("li", "", button);
  });
  byId("people").replaceChildren(...items);
  byId("people-problem").textContent = error ? explain("see the members of lobby", error) : "";
}

/** The style and the text for each state of the client. */
const STATES = {
  idle: ["connecting", "Connecting…"],
  connecting: ["connecting", "Connecting…"],
  connected: ["live", "Connected"],
  reconnecting: ["away", "Reconnecting…"],
  failed: ["failed", "Disconnected"],
};

/** @param {ConnectionState} connection */
export function showState({ status, error }) {
  const [state, text] = STATES[status];
  if (status === "failed") showNotice(`The session has ended (${error?.code}). Reload the page to connect again.`);
  byId("status").dataset.state = state;
  byId("status").replaceChildren(element("i", ""), text);
}

/** @param {string} text */
export function showNotice(text) {
  byId("notice").textContent = text;
}

// The text of Socket.IO's packets, as far as an engine has to look at it: the head and the event's name. The rest
// passes unread between the application's parser and the node.
import { Encoder, PacketType } from "socket.io-parser";
import type { Event__Output } from "./protocol/roomcast/v1/Event.js";

export const CONNECT = 0, DISCONNECT = 1, EVENT = 2, ACK = 3, CONNECT_ERROR = 4;
const BINARY_EVENT = 5, BINARY_ACK = 6;

export interface Packet {
  type: number;
  id: number | undefined;
  /** JSON, or empty. */
  data: string;
  /** How many binary messages follow, and those that are there. */
  expected: number;
  attachments: Buffer[];
}

export interface NamedEvent extends Event__Output {
  /** Set if the name is a JSON number. */
  numericName?: true;
}

/** Copies a binary argument, which the application may change before it is sent. */
export function copyBytes(data: ArrayBuffer | ArrayBufferView): Buffer {
  return Buffer.from(ArrayBuffer.isView(data) ? new Uint8Array(data.buffer, data.byteOffset, data.byteLength) : new Uint8Array(data));
}

/** Reads what the default parser has written: `51-/chat,7["name",…]`. */
export function readPacket(text: string): Packet {
  const type = text.charCodeAt(0) - 48;
  let at = 1, expected = 0;
  if (type === BINARY_EVENT || type === BINARY_ACK) {
    const dash = text.indexOf("-");
    expected = Number(text.slice(1, dash));
    at = dash + 1;
  }
  if (text[at] === "/") {
    const comma = text.indexOf(",", at);
    at = comma < 0 ? text.length : comma + 1;
  }
  const head = at;
  while (text.charCodeAt(at) >= 48 && text.charCodeAt(at) <= 57) at++;
  return {
    type: type === BINARY_EVENT ? EVENT : type === BINARY_ACK ? ACK : type,
    id: at > head ? Number(text.slice(head, at)) : undefined,
    data: text.slice(at),
    expected,
    attachments: [],
  };
}

/** The event in an EVENT packet's data, `["name",…]`. */
export function toEvent({ data, attachments }: Pick<Packet, "data" | "attachments">): NamedEvent {
  // A relayed name can be any JSON value. Clients could not parse such an event, so it gets a name that no listener has.
  if (data[1] === "{" || data[1] === "[") return { name: "", args: data, attachments };
  let end = 1;
  if (data[end] === '"') {
    for (end++; data[end] !== '"'; end++) if (data[end] === "\\") end++;
    end++;
  } else {
    while (data[end] !== "," && data[end] !== "]") end++;
  }
  const rest = data.slice(end);
  const name: unknown = JSON.parse(data.slice(1, end));
  const event = { name: String(name), args: rest === "]" ? "" : `[${rest.slice(1)}`, attachments };
  return typeof name === "number" ? { ...event, numericName: true } : event;
}

/** A packet as the default parser reads it, one engine message each. */
export function writePacket(
  type: number, namespace: string, data: string, attachments: Buffer[] = [], id?: number,
): (string | Buffer)[] {
  const head = attachments.length ? `${String(type + BINARY_EVENT - EVENT)}${String(attachments.length)}-` : String(type);
  const where = namespace === "/" ? "" : `${namespace},`;
  return [head + where + (id === undefined ? "" : String(id)) + data, ...attachments];
}

/** The data of an EVENT packet. */
export function fromEvent({ name, args }: Pick<Event__Output, "name" | "args">, isNumeric = false): string {
  const first = isNumeric ? name : JSON.stringify(name);
  return args === "" || args === "[]" ? `[${first}]` : `[${first},${args.slice(1)}`;
}

const encoder = new Encoder();

/** An event's name and arguments, as the default parser writes them. */
export function encode(data: unknown[]): NamedEvent {
  const [text, ...attachments] = encoder.encode({ type: PacketType.EVENT, nsp: "/", data }) as [string, ...Buffer[]];
  return toEvent({ data: readPacket(text).data, attachments: attachments.map(copyBytes) });
}

// The records that adapter servers exchange through the channel. The log retains them across upgrades, so a recovery reads
// the broadcasts and sessions that an earlier version has written.
import { MessageType, type BroadcastFlags, type BroadcastOptions, type Room } from "socket.io-adapter";
import { privateRoom } from "../rooms.js";

/** Records are published to rooms that no socket can join. Otherwise a client of the channel's namespace would get them. */
export const RECORDS_ROOM = privateRoom("adapter-records"), PULSES_ROOM = privateRoom("adapter-pulses");

export interface Packet { type: number; data: unknown[]; id?: number; nsp?: string }
export interface Selector { rooms: Room[]; except: Room[]; flags?: BroadcastFlags | undefined }
export interface Broadcast { packet: Packet; opts: Selector; requestId?: string }

/** The messages of Socket.IO's cluster adapter. */
export type Message =
  | { type: MessageType.BROADCAST; data: Broadcast }
  | { type: MessageType.SOCKETS_JOIN | MessageType.SOCKETS_LEAVE; data: { opts: Selector; rooms: Room[] } }
  | { type: MessageType.DISCONNECT_SOCKETS; data: { opts: Selector; close: boolean } }
  | { type: MessageType.FETCH_SOCKETS; data: { opts: Selector; requestId: string } }
  | { type: MessageType.SERVER_SIDE_EMIT; data: { packet: unknown[]; requestId?: string } }
  | { type: MessageType.FETCH_SOCKETS_RESPONSE; data: { requestId: string; sockets: unknown[] } }
  | { type: MessageType.BROADCAST_CLIENT_COUNT; data: { requestId: string; clientCount: number } }
  | { type: MessageType.BROADCAST_ACK | MessageType.SERVER_SIDE_EMIT_RESPONSE; data: { requestId: string; packet: unknown } };

/** The client was sent no event after the first offset, up to and including the second one. */
export type Silence = [string, string];

export interface SavedSession {
  sid: string;
  pid: string;
  rooms: Room[];
  data: unknown;
  /** The client was disconnected and may recover. */
  left?: boolean;
  /** The server that had the client. */
  uid?: string;
  /** How often the session was recovered. Of two connections of one session, the later one wins. */
  generation?: number;
  /** The offset at which the session started. */
  since?: string;
  /** The offset up to which the server had applied the channel. */
  through?: string;
  /** Lets a client recover although its own offset is older than the retention. */
  silences?: Silence[];
}

export interface ChannelRecord {
  /** Empty if the record concerns no namespace. */
  nsp: string;
  /** The sender. Emitters do not set it. */
  server?: string;
  /** The number by which the sender recognises its record. */
  mark?: number;
  message?: Message;
  /** A broadcast to the sender's own clients, logged for their recovery. */
  local?: Broadcast;
  saved?: SavedSession;
  /** The id of a socket whose session was ended on purpose. */
  ended?: string;
  /** A heartbeat for all namespaces. Other servers respond to `hello` with `alive`. */
  pulse?: "hello" | "alive" | "closed";
  /** The id of a server that has vanished during an outage, and whose queued records are lost. */
  lost?: string;
  /** The id of a request for a namespace that the sender does not have. */
  absent?: string;
  part?: { id: string; index: number; count: number; bytes: Buffer };
  /** Never sent: stands for a record whose first parts were not read. */
  incomplete?: boolean;
}

/** A record in the log, with its time and the rooms that it was published to. */
export interface Entry { record: ChannelRecord; offset: string; at: number; rooms: string[] }

/** The name of the application's event in a record. */
export function eventName({ message, local }: ChannelRecord): string | undefined {
  if (message?.type === MessageType.SERVER_SIDE_EMIT) return nameOf(message.data.packet[0]);
  const broadcast = message?.type === MessageType.BROADCAST ? message.data : local;
  return broadcast && nameOf(broadcast.packet.data[0]);
}

/** `String` throws for some objects that a client can send. */
function nameOf(event: unknown): string {
  return typeof event === "string" || typeof event === "number" ? String(event) : `[${typeof event}]`;
}

/** The id of the request in a record, if the sender waits for responses. */
export function requestIn({ message }: ChannelRecord): string | undefined {
  const isRequest = message?.type === MessageType.BROADCAST || message?.type === MessageType.FETCH_SOCKETS
    || message?.type === MessageType.SERVER_SIDE_EMIT;
  return isRequest ? message.data.requestId : undefined;
}

export function toSelector({ rooms, except = new Set(), flags = {} }: BroadcastOptions): Selector {
  return { rooms: [...rooms], except: [...except], flags };
}

export function toOptions({ rooms, except, flags = {} }: Selector): BroadcastOptions {
  return { rooms: new Set(rooms), except: new Set(except), flags };
}

/** Whether a socket in these rooms is selected. */
export function selects({ rooms, except }: Selector, joined: Set<Room>): boolean {
  return (!rooms.length || rooms.some((room) => joined.has(room))) && !except.some((room) => joined.has(room));
}

/** Whether a broadcast carries an offset and is replayed on recovery. This is Socket.IO's rule. */
export function isReplayed({ packet, opts, requestId }: Broadcast): boolean {
  return packet.type === 2 && packet.id === undefined && requestId === undefined && opts.flags?.volatile === undefined;
}

import { randomUUID } from "node:crypto";
import { EventEmitter } from "node:events";
import type { Socket } from "socket.io";
import { RoomcastError } from "../errors.js";
import { emitError, setNextAckId } from "../internals.js";
import type { Channel__Output } from "../protocol/roomcast/v1/Channel.js";
import type { Event__Output } from "../protocol/roomcast/v1/Event.js";
import type { Report__Output } from "../protocol/roomcast/v1/Report.js";
import type { SocketEvent__Output } from "../protocol/roomcast/v1/SocketEvent.js";
import type { Target } from "../protocol/roomcast/v1/Target.js";
import { privateRoom } from "../rooms.js";
import { eventBytes, FENCED } from "../sending.js";
import {
  ACK, CONNECT_ERROR, copyBytes, DISCONNECT, EVENT, fromEvent, readPacket, toEvent, writePacket, type NamedEvent, type Packet,
} from "../text.js";
import { Channel, Kind, PACKET_BYTES_MAX } from "./channel.js";
import { dataOf, type DataChanges } from "./data.js";
import { Handlers, type Activity } from "./handlers.js";
import { Membership, type Member } from "./membership.js";
import { isDropped } from "./quiet.js";
import type { HandshakeRequest } from "./request.js";
import type { Uplink } from "./uplink.js";

interface WriteOptions {
  volatile?: boolean;
}

/** What the application's middlewares have decided about a client. */
export type Decision = { data: string; identity: string | undefined } | { message: string; about: string } | typeof RETRY;
/** A temporary failure. The node closes the transport, and the client reconnects automatically. */
export const RETRY = { retry: true } as const;

/** The acknowledgement ID of an event from an earlier connection of the session. Its acknowledgement is dropped. */
const STALE_ID = Number.MAX_SAFE_INTEGER;
/** A channel's acknowledgement IDs stay below 2^30. The namespace's counter starts again at this value. */
export const ACK_IDS = 2 ** 29;

/** What the connections of a process share. */
export interface Host {
  readonly uplink: Uplink;
  /** The unfinished listeners of all sockets, including sockets that have ended. */
  readonly listeners: Activity;
  /** The connections that the application has closed, until their nodes confirm that. */
  readonly closing: Set<Connection>;
  /** Has `finishTurn` called before the next write to the node. */
  touch: (connection: Connection) => void;
}

/** The Engine.IO socket that Socket.IO sees. Each namespace of a client has its own. */
export class Connection extends EventEmitter implements Member {
  readonly id = randomUUID();
  readonly protocol = 4;
  readonly remoteAddress: string;
  /** As in Engine.IO, a transport is not writable between a write and the next turn of the event loop. */
  readonly transport: { name: string; writable: boolean };
  readyState = "open";
  upgraded = false;
  /** The application's socket, from its first middleware on. */
  socket: Socket | undefined;
  /** What the middlewares did to `socket.data`. */
  changes: DataChanges | undefined;
  readonly membership: Membership;
  readonly handlers: Handlers;
  readonly createdAt = Date.now();
  /** Receives the decision of the middlewares. */
  decide: ((decision: Decision) => void) | undefined;
  /** Runs the `connection` handlers, after the middlewares have admitted the client. */
  pass: (() => void) | undefined;
  /** Pending while a new session's `connection` handlers can still join rooms. */
  setup: Promise<void> | undefined;
  /** Set once a node has connected the socket. */
  channel: Channel | undefined;
  /** The value of `Connected.connection`. */
  generation = 0;
  isRecoverable = false;
  /** Whether the socket comes from another process, without a reconnect. */
  isAdopted = false;
  /** Whether the client has left because it was asked to reconnect. */
  isReleased = false;
  /** Whether the application has ended the socket. The node may not know that yet. */
  isEnding = false;
  /** When the socket was connected; 0 before that. */
  placedAt = 0;
  /** The number of the client's events that the application has not acknowledged. */
  acksDue = 0;
  /** Whether the client has exceeded `maxHttpBufferSize`. */
  private isOverLimit = false;
  private kick: { target: Target; close: boolean } | undefined;
  private partial: Packet | undefined;
  /** The events that middlewares have emitted. */
  private readonly early: [Packet, WriteOptions][] = [];
  private storedData = "";

  constructor(private readonly host: Host, readonly namespace: string, public sid: string, readonly request: HandshakeRequest) {
    super();
    this.remoteAddress = request.socket.remoteAddress ?? "";
    this.transport = { name: request.transportName, writable: true };
    this.handlers = new Handlers(host.listeners);
    this.membership = new Membership(host.uplink, this);
  }

  /** Selects this socket and no other. */
  get target(): Target {
    return { rooms: [privateRoom(this.sid)] };
  }

  get isConnected(): boolean {
    return this.placedAt !== 0 && !this.isEnding;
  }

  /** Reports a failed operation of this socket. */
  readonly fail = (error: RoomcastError): void => {
    this.host.uplink.report(error);
    process.nextTick(() => { if (this.socket?.listenerCount("error")) emitError(this.socket, error); });
  };

  /** Opens the socket's channel, or continues it on a new stream or route. */
  bind(described: Channel__Output | null): void {
    if (this.channel?.id !== described?.report?.channel) {
      this.channel?.close();
      this.channel = undefined;
    }
    if (!described?.report) return;
    const { route, report } = described;
    this.channel ??= new Channel(this.host.uplink, this.namespace, this.sid, report.channel, route, report.accepted);
    [this.channel.route, this.isRecoverable] = [route, described.recoverable];
    this.update(report);
    this.channel.resend();
  }

  update(report: Report__Output): void {
    if (report.channel !== this.channel?.id) return;
    this.channel.confirm(report.accepted);
    if (report.roomsOffset && this.isConnected) this.membership.update(report.rooms, report.roomsOffset);
    if (report.websocket && this.transport.name !== "websocket") {
      [this.transport.name, this.upgraded] = ["websocket", true];
      this.emit("upgrade", this.transport);
    }
  }

  /** Marks the socket as connected, and carries out what its middlewares did. */
  place(rooms: string[], storedData: string): void {
    [this.placedAt, this.storedData, this.decide] = [Date.now(), storedData, undefined];
    for (const [packet, options] of this.early.splice(0)) this.send(packet, options);
    this.membership.begin(rooms);
    this.host.touch(this);
  }

  /** Passes a packet of the client to Socket.IO. */
  receive(type: number, json: string, attachments: Buffer[] = [], id?: number): void {
    for (const data of writePacket(type, this.namespace, json, attachments, id)) {
      if (this.readyState !== "open") return;
      this.emit("packet", { type: "message", data });
      this.emit("data", data);
      this.emit("message", data);
    }
  }

  /**
   * Passes an event or an acknowledgement of the client to Socket.IO. A stale one comes from an earlier connection of the
   * session. `bytesMax` is the server's `maxHttpBufferSize`.
   */
  dispatch({ event, isAck, ackId, wantsAnswer, numericName }: SocketEvent__Output, isStale: boolean, bytesMax: number | undefined): void {
    if (!event || this.isEnding || this.isOverLimit) return;
    if (bytesMax !== undefined && exceeds(event, bytesMax)) {
      // Socket.IO has yet to dispatch the events before this one.
      this.isOverLimit = true;
      setImmediate(() => { this.close("transport error"); });
    } else if (!isAck) {
      const id = isStale ? STALE_ID : ackId;
      if (wantsAnswer) this.acksDue++;
      this.receive(EVENT, fromEvent(event, numericName), event.attachments, wantsAnswer ? id : undefined);
    } else if (!isStale) this.receive(ACK, event.args || "[]", event.attachments, ackId);
  }

  /** Receives what Socket.IO writes to its client. */
  write(data: string | ArrayBuffer | ArrayBufferView, options: WriteOptions = {}): this {
    if (this.readyState !== "open") return this;
    this.emit("packetCreate", { type: "message", data, options });
    if (typeof data === "string") this.partial = readPacket(data);
    else this.partial?.attachments.push(copyBytes(data));
    const packet = this.partial;
    if (packet && packet.attachments.length === packet.expected) {
      this.partial = undefined;
      this.markWritten();
      this.send(packet, options);
    }
    return this;
  }

  markWritten(): void {
    this.transport.writable = false;
    this.host.touch(this);
  }

  finishTurn(): void {
    this.transport.writable = true;
    if (this.isConnected) this.storeData("background");
  }

  private send(packet: Packet, options: WriteOptions): void {
    if (packet.type === CONNECT_ERROR) {
      const { message = "", data } = JSON.parse(packet.data) as { message?: unknown; data?: unknown };
      this.decide?.({ message: String(message), about: data === undefined ? "" : JSON.stringify(data) });
    } else if (!this.placedAt) this.early.push([packet, options]);
    else if (this.isEnding || isDropped(packet.type === EVENT, this.sid)) return;
    else if (packet.type === EVENT) this.sendEvent(packet, options);
    else if (packet.type === ACK) this.sendAck(packet);
    else if (packet.type === DISCONNECT) this.disconnect(false);
  }

  private sendEvent(packet: Packet, { volatile = false }: WriteOptions): void {
    const wantsAck = packet.id !== undefined;
    if (this.socket && (packet.id ?? 0) >= ACK_IDS) setNextAckId(this.socket.nsp, 0);
    if (wantsAck || volatile || !this.isRecoverable) this.push(volatile ? Kind.VOLATILE_EVENT : Kind.EVENT, packet);
    else this.publish(toEvent(packet), volatile);
  }

  private sendAck(packet: Packet): void {
    this.acksDue--;
    if (packet.id === STALE_ID) return;
    // The client may act on the acknowledgement at another process.
    this.storeData("ordered");
    this.push(Kind.ACK, packet);
  }

  private push(kind: Parameters<Channel["push"]>[0], packet: Packet): void {
    const { data, attachments, id } = packet;
    if (this.channel?.isFull) {
      this.fail(new RoomcastError("queue_full", "a connection was closed, because too many packets were waiting for it"));
      this.close();
    } else if (eventBytes({ args: data, attachments }) <= PACKET_BYTES_MAX) this.channel?.push(kind, data, attachments, id);
    else if (kind === Kind.ACK) this.fail(new RoomcastError("too_large", "an acknowledgement of more than 64 MiB was not sent"));
    else this.fail(new RoomcastError("too_large", "it has more than 64 MiB", toEvent(packet).name));
  }

  /** Sends an event through the log, from which a recovering client gets it. */
  publish(event: NamedEvent, isVolatile: boolean): void {
    const { uplink } = this.host;
    if (!uplink.accepts(this.namespace, event, this.fail)) return;
    this.channel?.logUnconfirmed();
    uplink.publish(this.namespace, this.target, event, isVolatile, this.fail);
  }

  /** Stores `socket.data` if it has changed. It is a plain object, so this compares it. */
  storeData(mode: "ordered" | "background"): void {
    const data = this.placedAt && this.socket ? dataOf(this.socket) : undefined;
    if (data === undefined || data === this.storedData) return;
    this.storedData = data;
    this.host.uplink.operations.submit({ namespace: this.namespace, setData: { socket: this.sid, data } }, mode, ({ error }) => {
      if (!error || (error.code !== "memory_full" && !FENCED.has(error.code))) return;
      if (this.storedData === data) this.storedData = "";
      this.fail(new RoomcastError(error.code, `storing socket.data was not confirmed: ${error.message}`));
    });
  }

  private disconnect(close: boolean): void {
    this.isEnding = true;
    this.channel?.logUnconfirmed();
    this.kick = { target: this.target, close };
    this.host.uplink.operations.submit({ namespace: this.namespace, disconnectSockets: this.kick }, "ordered", ({ error }) => {
      if (error && FENCED.has(error.code)) this.fail(new RoomcastError(error.code, `ending the session was not confirmed: ${error.message}`));
    });
  }

  /** Closes the client's connection. Engine.IO's own argument, `discard`, has no effect. */
  close(reason?: unknown): void {
    if (this.readyState !== "open") return;
    this.readyState = "closing";
    if (this.kick) this.kick.close = true; // `disconnect(true)` has just queued it.
    else if (this.decide) this.decide(RETRY);
    else if (this.isConnected && !isDropped(false)) {
      this.storeData("ordered");
      this.host.closing.add(this);
      this.channel?.push(Kind.CLOSE);
      this.channel?.logUnconfirmed();
    }
    this.isEnding = true;
    process.nextTick(() => { this.closed(typeof reason === "string" ? reason : "forced close"); });
  }

  /** Ends the connection in this process only. */
  closed(reason: string): void {
    if (this.readyState === "closed") return;
    [this.readyState, this.isEnding] = ["closed", true];
    this.emit("close", reason);
    if (this.isRecoverable && !this.kick && !isDropped(false)) this.storeData("background");
  }
}

function exceeds({ name, args, attachments }: Event__Output, bytesMax: number): boolean {
  return name.length + Buffer.byteLength(args) > bytesMax || attachments.some(({ length }) => length > bytesMax);
}

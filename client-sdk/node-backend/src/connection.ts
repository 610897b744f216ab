import { randomUUID } from "node:crypto";
import { EventEmitter } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";
import type { Socket } from "socket.io";
import type { DataChanges } from "./data.js";
import type { Call, Link } from "./link.js";
import { warn } from "./nodes.js";
import type { _roomcast_v1_Done_Answer as Answer } from "./protocol/roomcast/v1/Done.js";
import type { Handshake__Output } from "./protocol/roomcast/v1/Handshake.js";
import type { Event, Event__Output } from "./protocol/roomcast/v1/Event.js";
import type { Target } from "./protocol/roomcast/v1/Target.js";
import { requestOf, type HandshakeRequest } from "./request.js";
import { privateRoom } from "./rooms.js";
import { ACK, CONNECT, CONNECT_ERROR, DISCONNECT, EVENT, fromEvent, readPacket, toEvent, writePacket, type Packet } from "./text.js";

export type { Answer };

const DATA_BYTES_MAX = 4096;
/** As long as a node waits. */
export const ANSWER_WAIT_MS = 50_000;
/** As many answers as a node waits for, for one socket. */
const ANSWERS_MAX = 256;

export interface WriteOptions {
  volatile?: boolean;
  timeout?: number;
}

/** What the application's middlewares have decided about a client. */
export type Decision = { data: string } | { message: string; about: string };

/**
 * One socket of Roomcast, as far as Socket.IO looks at the connection under it: it reads and writes packets. Each
 * namespace of a client has one of its own.
 */
export class Connection extends EventEmitter {
  readonly id = randomUUID();
  readonly protocol = 4;
  readonly request: HandshakeRequest;
  readonly remoteAddress: string;
  readonly transport: { name: string; writable: boolean };
  readyState = "open";
  /** The application's socket, from its first middleware on. */
  socket: Socket | undefined;
  /** What the middlewares did to `socket.data`, if stored data may follow. */
  changes: DataChanges | undefined;
  /** Rooms that it has joined before it was connected. */
  readonly early = new Set<string>();
  /** Who waits for the middlewares. */
  decide: ((decision: Decision) => void) | undefined;
  /** Goes on to `connection`, when the middlewares have let it pass. */
  pass: (() => void) | undefined;
  /** The last that a node has told of the client's connection. */
  connection = 0;
  /** The application has ended the socket, the node has not confirmed it yet. */
  ending = false;
  /** When it was connected; 0: not yet. */
  placedAt = 0;
  private kick: { target: Target; close: boolean } | undefined;
  private partial: { packet: Packet; options: WriteOptions } | undefined;
  private readonly answers = new Map<number, (packet: Packet) => void>();
  private kept = "";

  constructor(readonly link: Link, readonly namespace: string, public sid: string, handshake: Handshake__Output | null | undefined) {
    super();
    this.request = requestOf(handshake);
    this.remoteAddress = this.request.socket.remoteAddress ?? "";
    this.transport = { name: this.request._query.transport ?? "polling", writable: true };
  }

  /** Begins the application's side: its middlewares run. `auth` is JSON. */
  begin(auth: string): void {
    this.receive(writePacket(CONNECT, this.namespace, auth));
  }

  /** This socket and no other. */
  private get target(): Target {
    return { rooms: [privateRoom(this.sid)] };
  }

  /** Puts the socket of an open call into its private room. Resolves to false if that failed. */
  async joinPrivateRoom(call: number, isNew: boolean): Promise<boolean> {
    const rooms = [privateRoom(this.sid)];
    const { done } = await this.link.operate(this.namespace, { call, join: { rooms } });
    if (done || !isNew) return Boolean(done);
    // The client has left already, or its node is busy. The application has not seen the id of a new socket yet, so
    // the room with that name has no other member.
    void this.link.operate(this.namespace, { socketsJoin: { target: { rooms: [this.sid] }, rooms } });
    return true;
  }

  /** The socket is there: what it does counts from now on. */
  place(data: string): void {
    this.placedAt = Date.now();
    this.decide = undefined;
    this.kept = data;
    if (this.early.size) this.join([...this.early]);
    this.early.clear();
  }

  get isPlaced(): boolean {
    return this.placedAt !== 0;
  }

  join(rooms: string[]): void {
    if (!this.isPlaced) for (const room of rooms) this.early.add(room);
    else if (this.isThere()) void this.link.operate(this.namespace, { socketsJoin: { target: this.target, rooms } });
  }

  leave(rooms: string[]): void {
    if (!this.isPlaced) for (const room of rooms) this.early.delete(room);
    else if (this.isThere()) void this.link.operate(this.namespace, { socketsLeave: { target: this.target, rooms } });
  }

  private isThere(): boolean {
    return this.isPlaced && !this.ending && this.readyState === "open";
  }

  private receive(messages: (string | Buffer)[]): void {
    for (const message of messages) if (this.readyState === "open") this.emit("data", message);
  }

  /** What Socket.IO writes to its client. */
  write(message: string | Buffer, options: WriteOptions = {}): this {
    this.emit("packetCreate", { type: "message", data: message, options });
    if (typeof message !== "string") {
      const { partial } = this;
      partial?.packet.attachments.push(Buffer.from(message));
      if (partial && partial.packet.attachments.length === partial.packet.expected) this.send(partial.packet, partial.options);
    } else {
      const packet = readPacket(message);
      this.partial = { packet, options };
      if (!packet.expected) this.send(packet, options);
    }
    return this;
  }

  private send(packet: Packet, options: WriteOptions): void {
    this.partial = undefined;
    if (packet.type === EVENT && packet.id !== undefined) {
      void this.ask(toEvent(packet), packet.id, options.timeout);
    } else if (packet.type === EVENT) {
      const emit = { target: this.target, event: toEvent(packet) };
      void this.link.operate(this.namespace, { emit: { ...emit, class: options.volatile ? "VOLATILE" : "LOGGED" } });
    } else if (packet.type === ACK) {
      this.answers.get(packet.id ?? -1)?.(packet);
    } else if (packet.type === CONNECT_ERROR) {
      const { message = "", data } = JSON.parse(packet.data) as { message?: string; data?: unknown };
      this.decide?.({ message, about: data === undefined ? "" : JSON.stringify(data) });
    } else if (packet.type === DISCONNECT) {
      this.ending = true;
      this.kick = { target: this.target, close: false };
      void this.link.operate(this.namespace, { disconnectSockets: this.kick });
    }
  }

  /** Asks the client, and brings its answer. */
  private async ask(event: Event, id: number, timeout = ANSWER_WAIT_MS): Promise<void> {
    const ask = { target: this.target, event, timeoutMs: Math.min(timeout, ANSWER_WAIT_MS) };
    const { answers } = await this.link.operate(this.namespace, { ask });
    const [answer] = answers?.answers ?? [];
    if (answer) this.receive(writePacket(ACK, this.namespace, answer.args || "[]", answer.attachments, id));
  }

  /** An event of the client. The next one comes when its handlers have returned, whenever they answer. */
  event({ number: call, reply }: Call, event: Event__Output, wantsAnswer: boolean): void {
    let answer: Answer | undefined, returned = false;
    if (wantsAnswer) {
      const [oldest] = this.answers.size < ANSWERS_MAX ? [] : this.answers.keys();
      if (oldest !== undefined) this.answers.delete(oldest);
      this.answers.set(call, (packet) => {
        this.answers.delete(call);
        // What the application has done before comes first.
        void this.link.settled().then(() => {
          answer = { args: packet.data, attachments: packet.attachments, after: this.link.offset(this.namespace) };
          if (returned) reply({ lateAnswer: { call, answer } });
        });
      });
    }
    this.receive(writePacket(EVENT, this.namespace, fromEvent(event), event.attachments, wantsAnswer ? call : undefined));
    setImmediate(() => {
      returned = true;
      this.keep();
      if (!wantsAnswer) reply({ done: { call } });
      else if (answer) reply({ done: { call, answer } });
      else reply({ done: { call, later: {} } });
    });
  }

  /** Waits until nothing of the client waits for an answer, but not longer than this. */
  async answered(ms: number): Promise<void> {
    const end = Date.now() + ms;
    while (this.answers.size && Date.now() < end) await sleep(20);
  }

  /** `socket.data` is a plain object: it is compared now and then, and stored when it differs. */
  keep(): void {
    if (!this.isThere() || !this.socket) return;
    const data = dataOf(this.socket);
    if (data === undefined || data === this.kept) return;
    this.kept = data;
    void this.link.operate(this.namespace, { setData: { socket: this.sid, data } }).then(({ error }) => {
      if (error) this.kept = "";
    });
  }

  /** Socket.IO ends the connection: `disconnect(true)`, or a packet that it cannot read. */
  close(): void {
    if (this.readyState !== "open") return;
    this.readyState = "closed";
    if (this.kick) this.kick.close = true; // It was written just now, and is not sent yet.
    else if (this.decide) this.decide({ message: "closed", about: "" });
    else if (this.isPlaced && !this.ending) {
      void this.link.operate(this.namespace, { disconnectSockets: { target: this.target, close: true } });
    }
    this.ending = true;
    process.nextTick(() => { this.emit("close", "forced close"); });
  }

  /** The client is gone, or its place here. */
  gone(reason: string): void {
    this.ending = true;
    this.readyState = "closed";
    this.emit("close", reason);
  }
}

/** JSON of `socket.data`, empty for none; undefined for what cannot be stored. */
export function dataOf(socket: Socket): string | undefined {
  try {
    const data = JSON.stringify(socket.data ?? {});
    if (Buffer.byteLength(data) <= DATA_BYTES_MAX) return data === "{}" ? "" : data;
    warn(`roomcast: \`socket.data\` is not stored: it has more than ${String(DATA_BYTES_MAX)} bytes`);
  } catch (wrong) {
    warn(`roomcast: \`socket.data\` is not stored: ${String(wrong)}`);
  }
  return undefined;
}

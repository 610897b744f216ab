import { MessageType } from "socket.io-adapter";
import type { Call } from "./caller.js";
import { Backlog, type BacklogOptions } from "./cluster/backlog.js";
import type { Message } from "./cluster/records.js";
import { Relay } from "./cluster/relay.js";
import { naming, report, RoomcastError } from "./errors.js";
import type { Outcome } from "./lane.js";
import type { NodesOptions } from "./nodes.js";
import { ADAPTER_OPTIONS, checkChannel, checkCommonOptions } from "./options.js";
import { Outbox } from "./outbox.js";
import { read } from "./own.js";
import { isJoinable, isRoomName } from "./rooms.js";
import { eventBytes, flushedNamespace, isEncodable } from "./sending.js";
import { encode } from "./text.js";

export interface EmitterOptions extends NodesOptions, BacklogOptions {
  /** The `channel` of the application's adapter servers, if it has any. The emitter then reaches only their clients. */
  channel?: string | false | undefined;
  /** With `channel`: whether the emitter also reaches the nodes' own clients, such as those of `useRoomcast`. */
  bridge?: boolean | undefined;
}

type Names = string | string[];
// eslint-disable-next-line @typescript-eslint/no-explicit-any -- as Socket.IO types events
type EventsMap = Record<string, any>;
type Arguments<Listener> = Listener extends (...args: infer All) => unknown ? All : unknown[];

/** A missing name stays empty, and fails its operations. It must not select the main namespace. */
function withSlash(namespace: unknown): string {
  if (typeof namespace !== "string" || !namespace) return "";
  return namespace.startsWith("/") ? namespace : `/${namespace}`;
}

/**
 * Emits to clients from a process without sockets, such as a worker. A namespace's events arrive once and in order, or go to
 * `onError`. The clients of `createAdapter` need the option `channel`. Call `await emitter.close()` before the process exits.
 */
export class Emitter<Events extends EventsMap = EventsMap> {
  /** False if only the clients of adapter servers are addressed. The nodes' own clients may belong to another application. */
  private readonly reachesNodes: boolean;
  private readonly outbox: Outbox;
  private readonly backlog: Backlog;
  private readonly relay: Relay | undefined;
  /** `target.all` holds until the first `to`, so an empty list of rooms selects no socket. */
  private scope: { namespace: string; target: { rooms: string[]; except: string[]; all: boolean }; class: "LOGGED" | "VOLATILE" };

  constructor(private readonly options: EmitterOptions, namespace = "/") {
    const { channel = false } = options;
    if (channel !== false) checkChannel("Emitter", channel);
    // A worker can share its options with the application's adapter.
    checkCommonOptions("Emitter", options, ADAPTER_OPTIONS);
    this.reachesNodes = !channel || options.bridge === true;
    this.outbox = new Outbox(options);
    this.backlog = new Backlog(options, (name) => this.outbox.isStalled(name));
    if (channel) this.relay = new Relay(this.outbox, channel, options);
    this.scope = { namespace: withSlash(namespace), target: { rooms: [], except: [], all: true }, class: "LOGGED" };
  }

  private with(change: Partial<typeof this.scope>): this {
    const other = Object.create(this) as this;
    other.scope = { ...this.scope, ...change };
    return other;
  }

  /** Returns an emitter for another namespace. */
  of(namespace: string): this {
    return this.with({ namespace: withSlash(namespace) });
  }

  /** An empty list selects no socket. */
  to(rooms: Names): this {
    const { rooms: earlier, except } = this.scope.target;
    return this.with({ target: { rooms: earlier.concat(rooms), except, all: false } });
  }

  in(rooms: Names): this {
    return this.to(rooms);
  }

  except(others: Names): this {
    const { target } = this.scope;
    return this.with({ target: { ...target, except: target.except.concat(others) } });
  }

  /** A disconnected or slow client misses a volatile event. */
  get volatile(): this {
    return this.with({ class: "VOLATILE" });
  }

  emit<Name extends keyof Events & string>(name: Name, ...args: Arguments<Events[Name]>): true {
    const { namespace, target } = this.scope, event = encode([name, ...args]), bytes = eventBytes(event);
    if (!this.isSendable([], event.name)) return true;
    if (this.reachesNodes) {
      if (!this.backlog.admit(namespace, { event: event.name })) return true;
      const release = this.backlog.add(namespace, bytes);
      const done = (outcome: Outcome) => {
        release();
        this.reportFailure(outcome, event.name);
      };
      this.outbox.push({ publish: { ...this.scope, event }, done });
    }
    this.relay?.send(namespace, () => {
      const flags = this.scope.class === "VOLATILE" ? { volatile: true } : {};
      return { type: MessageType.BROADCAST, data: { packet: { type: 2, data: [name, ...read(event)] }, opts: { ...target, flags } } };
    }, { name: event.name, bytes });
    return true;
  }

  socketsJoin(names: Names): void {
    if (!this.isSendable(names)) return;
    const { namespace, target } = this.scope, rooms = [names].flat().filter(isJoinable);
    this.operate(
      ({ api, metadata }, options, done) => api.SocketsJoin({ namespace, target, rooms }, metadata, options, done),
      { type: MessageType.SOCKETS_JOIN, data: { opts: target, rooms } },
    );
  }

  socketsLeave(names: Names): void {
    if (!this.isSendable(names)) return;
    const { namespace, target } = this.scope, rooms = [names].flat().filter(isJoinable);
    this.operate(
      ({ api, metadata }, options, done) => api.SocketsLeave({ namespace, target, rooms }, metadata, options, done),
      { type: MessageType.SOCKETS_LEAVE, data: { opts: target, rooms } },
    );
  }

  disconnectSockets(close = false): void {
    if (!this.isSendable([])) return;
    const { namespace, target } = this.scope;
    this.operate(
      ({ api, metadata }, options, done) => api.DisconnectSockets({ namespace, target, close }, metadata, options, done),
      { type: MessageType.DISCONNECT_SOCKETS, data: { opts: target, close } },
    );
  }

  /** Resolves when every operation so far is committed, or was reported as failed. A wait of five seconds is a process warning. */
  flush(): Promise<void>;
  /** Waits only for one namespace, such as `/chat`. With `bridge`, its copies stay queued while the `channel` is overloaded or full. */
  // eslint-disable-next-line @typescript-eslint/unified-signatures -- an optional parameter would not fit every listener's type
  flush(namespace: string): Promise<void>;
  async flush(argument?: unknown): Promise<void> {
    const { outbox, relay } = this, namespace = this.reachesNodes ? flushedNamespace(argument) : undefined;
    await Promise.all([outbox.flush(namespace), namespace === undefined ? undefined : relay?.flushUnlessOverloaded()]);
    // `onError` is called in the next tick, and the caller may exit as soon as this resolves.
    await new Promise((resolve) => { process.nextTick(resolve); });
  }

  async close(): Promise<void> {
    do await this.flush(); while (!this.outbox.isIdle);
    this.outbox.disconnect();
  }

  /** Whether an operation selects sockets and has valid names. Reports an invalid name, which could fail its whole batch. */
  private isSendable(names: Names, event?: string): boolean {
    const { namespace, target: { rooms, except, all } } = this.scope;
    const isValid = [namespace, ...rooms, ...except, ...[names].flat()].every(isRoomName) && isEncodable(event);
    const message = "a namespace or room is missing or empty, or a name is not well-formed Unicode";
    if (!isValid) report(this.options, new RoomcastError("invalid", message, event));
    return isValid && (all || rooms.length > 0);
  }

  /** Applies an operation to the nodes' sockets and to those of adapter servers. */
  private operate(call: Call<{ offset: string }>, message: Message): void {
    const { namespace } = this.scope, isRemoval = message.type !== MessageType.SOCKETS_JOIN;
    if (this.reachesNodes) this.outbox.push({ namespace, call, isRemoval, done: (outcome) => { this.reportFailure(outcome); } });
    this.relay?.send(namespace, () => message);
  }

  private reportFailure(outcome: Outcome, event?: string): void {
    if (outcome instanceof RoomcastError) report(this.options, naming(outcome, event));
  }
}

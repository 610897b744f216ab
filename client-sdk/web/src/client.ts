import { IDLE } from "./connection.js";
import { checkCount, checkOptions, checkText, guard, type Report, RoomcastError } from "./errors.js";
import { Gate } from "./gate.js";
import type { Parts } from "./parts.js";
import { EMPTY_PRESENCE } from "./presence.js";
import { request, withTimeout } from "./request.js";
import { roomStore } from "./room.js";
import { CLOSED, ignore, Scope } from "./scope.js";
import { createStore } from "./store.js";
import { openSubscription } from "./subscription.js";
import type {
  AnyEvents, ClientOptions, ConnectionState, PresenceState, PublishOptions, RoomOptions, Rooms, RoomStore, Store, SubscribeOptions, Subscription,
} from "./types.js";
import { type Arguments, exceptList, roomList, type Snapshot, snapshot } from "./wire.js";

const eventArguments = (name: string, data: unknown) => (data === undefined ? [name] : [name, data]);

/**
 * A client of one namespace. It connects at its first use, so creating it has no side effects.
 *
 * `Events` maps each event's name to its data. `Data` is the `data` claim of the users' tokens, and `Status` is their status.
 */
export class Client<Events = AnyEvents, Data = unknown, Status = unknown> {
  readonly state: Store<ConnectionState>;
  readonly #options: ClientOptions;
  readonly #gate: Gate;
  /** The latest `setStatus`. A newer status replaces one that waits at the gate. */
  #status?: Scope;

  /** The path of `url` is the namespace, as in Socket.IO. */
  constructor(url: string | URL, options: ClientOptions<Events, Data> = {}) {
    if (url instanceof URL) url = url.href;
    checkText("url", url);
    checkOptions(options);
    checkCount("timeout", options.timeout ?? 1, 1);
    this.#options = options as ClientOptions;
    const [state, setState] = createStore(IDLE, this.#report);
    this.state = state;
    this.#gate = new Gate(url, this.#options, this.#report, setState);
  }

  /** Keeps Vue from wrapping the client in a proxy, which would lack the private fields. */
  readonly [Symbol.toStringTag] = "Client";

  /**
   * Joins the rooms, and calls a handler for each of their events. An event for several of the rooms arrives once.
   * Subscriptions can overlap, and each receives all of its events.
   */
  subscribe(rooms: Rooms, options: SubscribeOptions<Events, Data>): Subscription<Events, Data> {
    checkOptions(options);
    const { onEvent, onGap, last = 0 } = options;
    if (typeof onEvent !== "function" || typeof onGap !== "function") throw new RoomcastError("invalid", "subscribe needs onEvent and onGap");
    checkCount("last", last, 0);
    return openSubscription(this.#gate, rooms, options as SubscribeOptions, this.#report) as Subscription<Events, Data>;
  }

  /** Returns the rooms' events as a list. The client is in the rooms while the store has a listener. */
  room(rooms: Rooms, options: RoomOptions = {}): RoomStore<Events, Data> {
    checkOptions(options);
    return roomStore(this.#gate, roomList(rooms), options, this.#report) as RoomStore<Events, Data>;
  }

  /** Returns the room's members. The client is in the room while the store has a listener. */
  presence(room: string): Store<PresenceState<Data, Status>> {
    roomList(room);
    const [store, set] = createStore<PresenceState>(EMPTY_PRESENCE, this.#report, (listening) => {
      const scope = new Scope(listening);
      scope.onEnd((error) => listening.reason ?? set({ ...EMPTY_PRESENCE, error }));
      this.#gate.enter(scope, ({ roster }) => scope.onEnd(roster(room).subscribe(set)));
    });
    return store as Store<PresenceState<Data, Status>>;
  }

  /**
   * Publishes an event once, also across reconnects, and resolves after it is durable. The events for one room keep their
   * order. After `unknown_outcome`, `internal` or an abort, the event may exist. After any other error, it does not.
   */
  async publish<Name extends keyof Events & string>(
    rooms: Rooms,
    name: Name,
    ...[data, options = {}]: Arguments<Events[Name], [options?: PublishOptions]>
  ): Promise<{ id: string }> {
    const names = roomList(rooms);
    checkOptions(options);
    const { signal, key } = options;
    const except = options.except && exceptList(options.except);
    if (signal?.aborted) throw signal.reason;
    try {
      return await this.#write(eventArguments(name, data), (parts, scope, event) => parts.publish(scope, names, event, { key, except }), names, signal);
    } catch (error) {
      throw signal?.aborted ? signal.reason : error;
    }
  }

  /**
   * Sends a volatile event to the rooms' other sockets. It is neither stored nor retried, and is dropped without a connection.
   * Beyond 30 signals per second, a newer signal replaces a waiting one with the same name and rooms.
   */
  signal<Name extends keyof Events & string>(rooms: Rooms, name: Name, ...[data]: Arguments<Events[Name]>): void {
    this.#gate.signal((parts) => parts.signal(roomList(rooms), eventArguments(name, data)));
  }

  /**
   * Sets this client's status in member lists, also for later sessions. `null` removes it, and the user's other tabs keep theirs.
   * A rejection goes to `onError`.
   */
  setStatus(status: Status | null): void {
    this.#status?.end();
    const scope = (this.#status = new Scope());
    scope.onEnd((error) => error === CLOSED || this.#report(error));
    this.#gate.enter(scope, (parts) => parts.setStatus(status), { isWrite: true });
  }

  /** Sends an event to the application's backend, which handles it at most once. Returns the acknowledgement, or throws its error. */
  call(name: string, ...args: unknown[]): Promise<unknown> {
    return this.#write(args, ({ connection }, scope, copy) => request(connection, scope, name, () => copy, { canRepeat: () => false, isCustom: true }));
  }

  /** Connects before the first use. */
  connect(): void {
    this.#gate.enter(new Scope(), ignore);
  }

  /**
   * Ends the session, all subscriptions and all requests, and empties the stores. A later use connects again, possibly as another
   * user. For at least ten seconds after that use, further uses first check that the user is still the same.
   */
  close(): void {
    this.#gate.close();
  }

  readonly #report: Report = (error) => {
    const { onError = console.error } = this.#options;
    void guard("onError", () => onError(error), console.error);
  };

  /** Runs a request with a copy of its arguments. The timeout includes the wait at the gate. */
  #write<Reply>(
    args: unknown[],
    send: (parts: Parts, scope: Scope, copy: Snapshot) => Promise<Reply>,
    rooms: string[] = [],
    signal?: AbortSignal,
  ): Promise<Reply> {
    return withTimeout(this.#options, undefined, async (scope) => {
      const copy = snapshot(args);
      scope.add(this.#gate.writes, { scope, rooms });
      scope.listen(signal, "abort", () => scope.end());
      return await scope.wait<Promise<Reply>>((resolve) => {
        const start = (parts: Parts) => {
          scope.onEnd(parts.connection.scope.onEnd(scope.end));
          if (parts.connection.rejection) scope.end(parts.connection.rejection);
          if (scope.reason) return;
          scope.add(parts.connection.writes, scope);
          resolve(send(parts, scope, copy));
        };
        this.#gate.enter(scope, start, { isWrite: true });
      });
    });
  }
}

import { Connection } from "./connection.js";
import { checkCount, guard, type Report, RoomcastError } from "./errors.js";
import { openFeed } from "./feed.js";
import { Memberships } from "./membership.js";
import { EMPTY_PRESENCE, rosters } from "./presence.js";
import { publisher } from "./publisher.js";
import { request, withTimeout } from "./request.js";
import { roomStore } from "./room.js";
import { CLOSED } from "./scope.js";
import { statusSetter } from "./status.js";
import { createStore } from "./store.js";
import type {
  AnyEvents, ClientOptions, ConnectionState, PresenceState, PublishOptions, RoomOptions, Rooms, RoomStore, Store, SubscribeOptions, Subscription,
} from "./types.js";
import { roomList } from "./wire.js";

export const IDLE: ConnectionState = { status: "idle" };

/** An event's data is optional if its type allows `undefined`. */
type Arguments<Payload, Rest extends unknown[] = []> = undefined extends Payload ? [data?: Payload, ...Rest] : [data: Payload, ...Rest];

/** The parts of a client that exist from its first use until `close`. */
interface Parts extends ReturnType<typeof publisher> {
  connection: Connection;
  memberships: Memberships;
  roster: (room: string) => Store<PresenceState>;
  setStatus: (status: unknown) => void;
}

const eventArguments = (name: string, data: unknown) => (data === undefined ? [name] : [name, data]);

/**
 * A client of one namespace. It connects at its first use, so creating it has no side effects.
 *
 * `Events` maps each event's name to its data. `Data` is the `data` claim of the users' tokens, and `Status` is their status.
 */
export class Client<Events = AnyEvents, Data = unknown, Status = unknown> {
  readonly state: Store<ConnectionState>;
  readonly #setState: (state: ConnectionState) => void;
  readonly #url: string;
  readonly #options: ClientOptions;
  #parts?: Parts;

  /** The path of `url` is the namespace, as in Socket.IO. */
  constructor(url: string, options: ClientOptions<Events, Data> = {}) {
    if (typeof url !== "string") throw new RoomcastError("invalid", "url must be a string");
    checkCount("timeout", options.timeout ?? 1, 1);
    this.#url = url;
    this.#options = options as ClientOptions;
    [this.state, this.#setState] = createStore(IDLE, this.#report);
  }

  /** Keeps Vue from wrapping the client in a proxy, which would lack the private fields. */
  readonly [Symbol.toStringTag] = "Client";

  /**
   * Joins the rooms, and calls a handler for each of their events. An event for several of the rooms arrives once.
   * Subscriptions can overlap, and each receives all of its events.
   */
  subscribe(rooms: Rooms, options: SubscribeOptions<Events, Data>): Subscription<Events, Data> {
    const { onEvent, onGap, onError, last = 0 } = options;
    if (typeof onEvent !== "function" || typeof onGap !== "function") throw new RoomcastError("invalid", "subscribe needs onEvent and onGap");
    checkCount("last", last, 0);
    const names = roomList(rooms);
    const { connection, memberships } = this.#open();
    const { scope, ready, loadOlder } = openFeed(memberships, names, options as SubscribeOptions);
    scope.onEnd((error) => {
      if (error === CLOSED) return;
      // The callback may use the subscription, which this function may not have returned yet.
      if (onError) queueMicrotask(() => void guard("onError", () => onError(error), this.#report));
      else if (!connection.scope.reason) this.#report(error);
    });
    return { ready, loadOlder, unsubscribe: () => scope.end() } as Subscription<Events, Data>;
  }

  /** Returns the rooms' events as a list. The client is in the rooms while the store has a listener. */
  room(rooms: Rooms, options: RoomOptions = {}): RoomStore<Events, Data> {
    return roomStore(() => this.#open().memberships, roomList(rooms), options, this.#report) as RoomStore<Events, Data>;
  }

  /** Returns the room's members. The client is in the room while the store has a listener. */
  presence(room: string): Store<PresenceState<Data, Status>> {
    roomList(room);
    const [store, set] = createStore<PresenceState>(EMPTY_PRESENCE, this.#report, (scope) => {
      scope.onEnd(this.#open().roster(room).subscribe(set));
    });
    return store as Store<PresenceState<Data, Status>>;
  }

  /**
   * Publishes an event once, also across reconnects, and resolves after it is durable. The events for one room keep their
   * order. After `unknown_outcome`, `internal` or an abort, the event may exist. After any other error, it does not. Data
   * with binary values is not copied, so leave it unchanged until the call ends.
   */
  async publish<Name extends keyof Events & string>(
    rooms: Rooms,
    name: Name,
    ...[data, options = {}]: Arguments<Events[Name], [options?: PublishOptions]>
  ): Promise<{ id: string }> {
    const names = roomList(rooms);
    if (options.signal?.aborted) throw options.signal.reason;
    return this.#open().publish(names, eventArguments(name, data), options);
  }

  /** Sends a volatile event to the rooms' other sockets. It is neither stored nor retried, and is dropped without a connection. */
  signal<Name extends keyof Events & string>(rooms: Rooms, name: Name, ...[data]: Arguments<Events[Name]>): void {
    this.#parts?.signal(roomList(rooms), eventArguments(name, data));
  }

  /** Sets the status that member lists show, also in later sessions. `null` removes it. A rejection goes to `onError`. */
  setStatus(status: Status | null): void {
    this.#open().setStatus(status);
  }

  /** Sends an event to the application's backend, which handles it at most once. Returns the acknowledgement, or throws its error. */
  call(name: string, ...args: unknown[]): Promise<unknown> {
    const { connection } = this.#open();
    return withTimeout(connection, connection.scope, (scope) => request(connection, scope, name, args, { canRepeat: () => false, isCustom: true }));
  }

  /** Connects before the first use. */
  connect(): void {
    this.#open();
  }

  /** Ends the session, all subscriptions and all requests. A later use connects again, possibly as another user. */
  close(): void {
    const parts = this.#parts;
    this.#parts = undefined;
    parts?.connection.scope.end();
    this.#setState(IDLE);
  }

  readonly #report: Report = (error) => {
    const { onError = console.error } = this.#options;
    void guard("onError", () => onError(error), console.error);
  };

  #open(): Parts {
    if (this.#parts) return this.#parts;
    const connection = new Connection(this.#url, this.#options, this.#report, this.#setState);
    const memberships = new Memberships(connection);
    return (this.#parts = { connection, memberships, ...publisher(memberships), roster: rosters(memberships), setStatus: statusSetter(connection) });
  }
}

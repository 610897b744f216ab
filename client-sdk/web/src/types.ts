// The public types. `Events` maps each event's name to its data. `Data` is the `data` claim of the users' tokens.

import type { ManagerOptions } from "socket.io-client";
import type { RoomcastError } from "./errors.js";

export type AnyEvents = Record<string, unknown>;

export type Rooms = string | readonly string[];

/** The publisher of an event, as the server has verified it. */
export interface Sender<Data = unknown> {
  /** The socket ID. It is empty if the server has published on behalf of the user. */
  readonly id: string;
  /** It is `null` for a guest. */
  readonly identity: string | null;
  readonly data: Data | null;
}

/** An event with one name. The publisher chooses `name`, `data` and `args`. The server sets the other fields. */
export interface NamedEvent<Name, Payload, Data = unknown> {
  readonly name: Name;
  /** The first argument. */
  readonly data: Payload;
  readonly args: readonly unknown[];
  /** Identifies a stored event, also for `deleteEvent`. A signal's ID is the same for each sender and name. */
  readonly id: string;
  /** The server's time, in Unix milliseconds. */
  readonly at: number;
  /** The event's rooms that belong to the subscription. */
  readonly rooms: readonly string[];
  /** An event of the server that has a `sender` was published on behalf of that user. */
  readonly origin: "client" | "server";
  /** It needs the permission `sender`. */
  readonly sender?: Sender<Data>;
}

/** Any of the application's events. Test `name` to get the type of `data`. */
export type RoomEvent<Events = AnyEvents, Data = unknown> = {
  [Name in keyof Events & string]: NamedEvent<Name, Events[Name], Data>;
}[keyof Events & string];

/** Events of these rooms may be missing. */
export interface Gap {
  readonly rooms: readonly string[];
}

/** The server has deleted an event. The receiver may never have had that event. */
export interface Deletion {
  /** The ID of the deleted event. */
  readonly id: string;
  readonly rooms: readonly string[];
}

export interface TokenRequest {
  /** The room that needs a room token. It is absent for the login token. */
  readonly room?: string;
  /** Whether a cached token would not help: it has expired, is about to, or may have outdated permissions. */
  readonly bypassCache?: boolean;
  /** It is aborted when the client no longer waits for the token. */
  readonly signal: AbortSignal;
}

/** The part of `localStorage` that the client uses. */
export interface PositionStorage {
  getItem(key: string): string | null | undefined;
  setItem(key: string, value: string): unknown;
}

/** As everywhere in this package, an option that is `null` or `""` is an error. */
export interface ClientOptions<Events = AnyEvents, Data = unknown> {
  /**
   * Returns a JWT, or `null` if the user gets none. The client calls it again if it fails. A call also fails if it takes 15
   * seconds, or returns a value that is not a JWT. After three revoked tokens in a row, the client gives up.
   */
  getToken?: (request: TokenRequest) => string | null | undefined | PromiseLike<string | null | undefined>;
  /** Selects rooms that are always joined with a room token. Other rooms get one only if the policy forbids the join. `publish` joins no room. */
  needsRoomToken?: (room: string) => boolean;
  /** Further fields of Socket.IO's `auth`, such as `identity` in development mode. */
  auth?: Record<string, unknown>;
  /** Decides whether an event has its declared type. The client skips and reports other events. */
  validate?: (event: RoomEvent) => boolean;
  /** Receives the events to the whole namespace or to this socket. */
  onEvent?: (event: RoomEvent<Events, Data>) => unknown;
  /** Receives the deletions of those events. */
  onDelete?: (deletion: Deletion) => unknown;
  /**
   * Should reload the state that those events change. It is called after a lost session and for an undeliverable event, with the
   * affected socket's ID as the room. Without it, `onError` gets the error `gap` if the client has `onEvent` or `onDelete`.
   */
  onGap?: (gap: Gap) => unknown;
  /** Receives the errors that have no other receiver. The default is `console.error`. */
  onError?: (error: RoomcastError) => unknown;
  /** Logs connections, requests and events, without tokens and data. `true` uses `console.debug`. */
  debug?: boolean | ((message: string) => unknown);
  /**
   * Holds the positions of `persist`. The default is `localStorage`, with which a new page continues after the tab that is
   * furthest ahead. With `sessionStorage`, each tab has its own position.
   */
  storage?: PositionStorage;
  /** The owner of the stored positions. The default is the token's `sub`, or `auth.identity`. */
  user?: string;
  /**
   * The time for `publish`, `call` and `loadOlder` with their retries, in milliseconds. The default is 30,000. Keep it below
   * the cluster's `key_window`.
   */
  timeout?: number;
  /**
   * Options for `socket.io-client`, such as `path`, `query`, `transports` and `reconnectionDelay`. By default, the delay
   * between reconnects is up to 0.5 seconds, and doubles to 5 seconds.
   */
  socket?: Partial<Omit<ManagerOptions, "autoConnect" | "forceNew" | "multiplex" | "reconnection" | "reconnectionAttempts" | "randomizationFactor">>;
}

export interface ConnectionState {
  /** A client is `idle` before its first use and after `close`. It stays `failed` until `close`. */
  readonly status: "idle" | "connecting" | "connected" | "reconnecting" | "failed";
  /** The socket ID, while the client is connected. */
  readonly id?: string;
  /** Why the client has failed, or why it has no connection. */
  readonly error?: RoomcastError;
}

export interface SubscribeOptions<Events = AnyEvents, Data = unknown> {
  /** Receives each stored event once and in order. If it returns a promise, the next event waits. */
  onEvent: (event: RoomEvent<Events, Data>) => unknown;
  /** Should reload the state that the rooms' events change. Events wait for it, and it is called again if it fails. */
  onGap: (gap: Gap) => unknown;
  /** Receives a deletion once for each ID that its event has had, in order with the events. If it returns a promise, the next event waits. */
  onDelete?: (deletion: Deletion) => unknown;
  /** Receives the volatile events. */
  onSignal?: (signal: RoomEvent<Events, Data>) => unknown;
  /** Receives the error that has ended the subscription. An error with `retrying` has only paused it. */
  onError?: (error: RoomcastError) => unknown;
  /** Is called when a paused subscription runs again, after its missed events or their gap. */
  onResume?: () => unknown;
  /** Starts with this many earlier events, counted over all rooms. A stored position takes precedence. */
  last?: number;
  /**
   * Stores the position under this name, so that a later page continues after the last handled event. There is one position for
   * each URL, user, name and room. If `onEvent` or `onDelete` fails, the subscription ends at that event with `callback_failed`.
   * Another client's event becomes a gap instead, so that no user can block a room.
   */
  persist?: string;
}

export interface Page<Events = AnyEvents, Data = unknown> {
  /** Oldest first. */
  readonly events: readonly RoomEvent<Events, Data>[];
  /** Whether older events are retained. */
  readonly more: boolean;
  /** It is false if the page reaches back to events that are no longer retained. */
  readonly complete: boolean;
}

export interface Subscription<Events = AnyEvents, Data = unknown> {
  /** Resolves after the rooms are joined and the earlier events are handled. Do not await it in a handler. */
  readonly ready: Promise<void>;
  /**
   * Returns the events before the oldest one that the subscription has provided so far. The default count is 50. It waits for
   * `ready`, so do not await it in a handler.
   */
  readonly loadOlder: (count?: number) => Promise<Page<Events, Data>>;
  /**
   * Changes the rooms, and replaces `ready`. The rooms that remain continue from their history, and a new room starts like a new
   * subscription. It also restarts a subscription that an error or the client's `close` has stopped. The list cannot be empty.
   */
  readonly setRooms: (rooms: Rooms) => void;
  readonly unsubscribe: () => void;
}

export interface PublishOptions {
  /** The idempotency key. The default is a random one. A key is valid for the cluster's `key_window`. An integer stands for its digits. */
  key?: string | number | bigint;
  /** The members of these rooms do not receive the event. The publisher still gets it from the history. */
  except?: readonly string[];
  /** Stops the retries. An attempt that was already sent may still succeed. */
  signal?: AbortSignal;
}

/** A value that changes. It fits React's `useSyncExternalStore` and Svelte's store contract. */
export interface Store<Value> {
  /** Returns the same immutable value until the next change. */
  readonly get: () => Value;
  /** Calls the listener now and after each change or burst of changes. Returns a function that removes the listener. */
  readonly subscribe: (listener: (value: Value) => void) => () => void;
}

export interface RoomOptions {
  /** Starts with this many earlier events, counted over all rooms. */
  last?: number;
  /** The list drops its oldest events beyond this number, plus those from `loadOlder`. The default is 1,000, or `last` if greater. */
  eventsMax?: number;
}

export interface RoomState<Events = AnyEvents, Data = unknown> {
  /** Oldest first. After a gap, the list is loaded again. The events are consecutive unless `gap` is set. Deleted ones disappear. */
  readonly events: readonly RoomEvent<Events, Data>[];
  /**
   * Each sender's newest signal of each name, for three seconds or until that sender's next stored event. The list has at most
   * 100 signals. Telling senders apart needs the permission `sender`.
   */
  readonly signals: readonly RoomEvent<Events, Data>[];
  /** Whether the list is loaded. */
  readonly ready: boolean;
  /** Whether `loadOlder` may find more events. */
  readonly hasOlder: boolean;
  readonly loadingOlder: boolean;
  /** The latest gap. Events before the list may never have been shown, or the server lacks some between the listed ones. */
  readonly gap?: Gap;
  /** Why the list has stopped, or why the latest `loadOlder` failed. */
  readonly error?: RoomcastError;
}

export interface RoomStore<Events = AnyEvents, Data = unknown> extends Store<RoomState<Events, Data>> {
  /** Adds older events to the list, by default 50. A failure appears in the state. */
  readonly loadOlder: (count?: number) => Promise<void>;
}

/** A socket in a room. */
export interface Member<Data = unknown, Status = unknown> extends Sender<Data> {
  /** A member is `away` while it is disconnected but can still recover its session. */
  readonly state: "connected" | "away";
  /** The member chooses its status. The server does not verify it. */
  readonly status?: Status;
}

/** All sockets of one identity. The other fields are those of one socket: the connected one with the newest status, if there is one. */
export interface User<Data = unknown, Status = unknown> extends Member<Data, Status> {
  readonly sockets: readonly Member<Data, Status>[];
}

export interface PresenceState<Data = unknown, Status = unknown> {
  /** One entry for each socket, sorted by identity. */
  readonly members: readonly Member<Data, Status>[];
  /** One entry for each identity and for each guest, sorted by identity. */
  readonly users: readonly User<Data, Status>[];
  /** Whether the lists are loaded. */
  readonly ready: boolean;
  /** Why the lists have stopped. They are then empty. */
  readonly error?: RoomcastError;
}

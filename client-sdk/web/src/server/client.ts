import { checkOptions, checkText, hasCode, RoomcastError } from "../errors.js";
import type { AnyEvents, Member, RoomEvent, Rooms } from "../types.js";
import { type Arguments, deletedIds, exceptList, randomKey, roomList } from "../wire.js";
import { Batches } from "./batches.js";
import { decode, encode, toDeletions, type WireEvent } from "./events.js";
import { follow } from "./follow.js";
import { Http } from "./http.js";
import type { FollowOptions, HistoryOptions, HistoryPage, Id, ServerOptions, ServerPublishOptions } from "./types.js";
import { readId } from "./values.js";

interface WirePage {
  events: WireEvent[];
  more: boolean;
  complete: boolean;
  offset: string;
}

interface WireMembers<Data> {
  members: { id: string; identity: string | null; data: Data | null; away: boolean }[];
  next: string | null;
}

/** Returns a handler that replaces the error for a missing event with a value. An unknown path has the same code. */
const ifMissing = <Value>(value: Value) => (error: unknown): Value => {
  if (hasCode(error, "not_found") && (error as Error).message.includes("offset")) return value;
  throw error;
};

/** The parts of a client with which a recording publishes. */
export interface Channel {
  batches: Batches;
  namespace: string;
}

export let channelOf: <Events, Data>(client: ServerClient<Events, Data>) => Channel;

/**
 * Calls the HTTP API for one namespace. It opens no lasting connection, and needs no closing.
 *
 * `Events` maps each event's name to its data, as for `Client`. Every call is repeated at another node after a temporary failure.
 */
export class ServerClient<Events = AnyEvents, Data = unknown> {
  readonly #options: ServerOptions;
  readonly #namespace: string;
  #batches: Batches;

  static {
    channelOf = (client) => ({ batches: client.#batches, namespace: client.#namespace });
  }

  constructor(options: ServerOptions) {
    // A node without a token file needs no token, and an empty one grants nothing.
    checkOptions({ ...options, token: undefined });
    const { namespace = "/" } = options;
    checkText("namespace", namespace);
    this.#options = options;
    this.#namespace = namespace;
    this.#batches = new Batches(new Http(options));
  }

  /** Returns a client for another namespace. It shares this client's batches and its choice of node. */
  of(namespace: string): ServerClient<Events, Data> {
    checkText("namespace", namespace);
    const other = new ServerClient<Events, Data>({ ...this.#options, namespace });
    other.#batches = this.#batches;
    return other;
  }

  /**
   * Publishes an event once, and resolves after it is durable. Simultaneous calls share a request. After `unknown_outcome` or
   * `internal`, the event may exist. After any other error, it does not.
   */
  async publish<Name extends keyof Events & string>(
    rooms: Rooms,
    name: Name,
    ...[data, options = {}]: Arguments<Events[Name], [options?: ServerPublishOptions<Data>]>
  ): Promise<{ id: string }> {
    // `null` is a documented value of `key`.
    checkOptions(options?.key === null ? { ...options, key: undefined } : options);
    const { key = randomKey(), except, sender, waitForCluster = false } = options;
    const namespace = this.#namespace;
    // The API rejects a whole batch for a field of the wrong type.
    if (typeof name !== "string") throw new RoomcastError("invalid", "the event's name must be a text");
    const target = { namespace, rooms: roomList(rooms), except: exceptList(except) };
    const user = sender === undefined ? undefined : { identity: readId("the sender's identity", sender.identity), data: sender.data };
    const json = encode({ ...target, event: name, key: key === null ? null : readId("key", key), sender: user }, data);
    return { id: await this.#batches.publish(namespace, json, { hasKey: key !== null, waitForCluster }) };
  }

  async history(room: string, options: HistoryOptions = {}): Promise<HistoryPage<Events, Data>> {
    checkOptions(options);
    const { after, before, last, limit } = options;
    const rooms = roomList(room);
    const query = { namespace: this.#namespace, room, after, before, last, limit };
    const { events, more, complete, offset } = await this.#batches.http.call<WirePage>({ route: "history", query });
    return {
      events: events.filter((entry) => !deletedIds(entry)).map((entry) => decode(entry, rooms) as RoomEvent<Events, Data>),
      deletions: events.flatMap((entry) => toDeletions(entry, rooms) ?? []),
      more,
      complete,
      next: offset,
    };
  }

  /** Returns the event with this ID, or `null` if it is deleted or no longer retained. */
  async event(id: string): Promise<RoomEvent<Events, Data> | null> {
    checkText("id", id);
    const entry = await this.#batches.http.call<WireEvent>({ route: "event", query: { namespace: this.#namespace, offset: id } }).catch(ifMissing(null));
    return entry && !deletedIds(entry) ? (decode(entry, entry.rooms) as RoomEvent<Events, Data>) : null;
  }

  /**
   * Removes an event from the history and from the clients' stores, also of clients that are away. Returns false if the cluster no
   * longer retains the event. Clients are then not notified.
   */
  async deleteEvent(id: string): Promise<boolean> {
    checkText("id", id);
    return this.#post("delete-event", { namespace: this.#namespace, offset: id }).then(() => true, ifMissing(false));
  }

  /** Yields the events of up to 100 rooms, each once and in order. It reconnects without a time limit. */
  follow(rooms: Rooms, options: FollowOptions = {}): AsyncGenerator<RoomEvent<Events, Data>, void> {
    checkOptions(options);
    return follow(this.#batches.http, this.#namespace, roomList(rooms), options) as AsyncGenerator<RoomEvent<Events, Data>, void>;
  }

  /** Returns the sockets in a room, including those that are away. The API does not show their status. */
  async members(room: string): Promise<Member<Data, never>[]> {
    roomList(room);
    const all: Member<Data, never>[] = [];
    for (let after: string | null = ""; after !== null; ) {
      const query = { namespace: this.#namespace, room, away: true, after };
      const page: WireMembers<Data> = await this.#batches.http.call({ route: "members", query });
      for (const { id, identity, data, away } of page.members) all.push({ id, identity, data, state: away ? "away" : "connected" });
      after = page.next;
    }
    return all;
  }

  /**
   * Invalidates all current tokens of an identity, or one token, in all namespaces, and ends their sessions. `token` is a token or
   * its ID. The revocation outlasts those tokens.
   */
  async revoke(whose: { identity: Id } | { token: string }): Promise<void> {
    checkOptions(whose);
    await this.#post("revoke", "identity" in whose && whose.identity !== undefined ? { ...whose, identity: readId("identity", whose.identity) } : whose);
  }

  /** Asks a user's clients to fetch new tokens, for example after a change of role. */
  async renewTokens(identity: Id): Promise<void> {
    await this.#post("renew-tokens", { namespace: this.#namespace, identity: readId("identity", identity) });
  }

  #post(route: string, body: object): Promise<unknown> {
    return this.#batches.http.call({ route, body: JSON.stringify(body) });
  }
}

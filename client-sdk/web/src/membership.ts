import type { Connection } from "./connection.js";
import { guard, hasCode, RoomcastError } from "./errors.js";
import { Ownership } from "./ownership.js";
import { request, type RequestOptions } from "./request.js";
import { ignore, Scope } from "./scope.js";
import { fetchToken, retryStale } from "./tokens.js";
import type { Entry } from "./wire.js";
import { Withdrawal } from "./withdrawal.js";

/** A node accepts a token for 30 seconds after `exp`. The rest is a margin for the estimate of its clock. */
const LEEWAY_MS = 25_000;
const RENEWAL_MS_MIN = 500;
/** How long publishes wait for a join that cannot grant their permission. A join that outlasts an election has a problem of its own. */
const JOIN_WAIT_MS = 10_000;

interface Skipped {
  rooms: string[];
  offset?: string;
}

interface Joined {
  offset: string;
  /** The client may not join the room, but the server has put the session into it. */
  assigned?: boolean;
}

export interface MembershipObserver {
  /** The rooms are about to be joined, and live events pause. `lost` has the rooms that the session left at an unknown position. */
  joining(lost: string[]): void;
  /** Every event after this offset will be received. */
  joined(offset: string): void;
  /** The session has continued on a new link, with all rooms and events. */
  resumed(): void;
  received?(entry: Entry): void;
  /** The server has withdrawn a room, and the membership waits for it. Without this method, the membership ends instead. */
  paused?(error: RoomcastError): void;
}

/** An unfinished publish, which may still wait at the gate. */
export interface Write {
  scope: Scope;
  rooms: string[];
}

/** The observer of a membership that exists only for unfinished publishes. */
const UNOBSERVED: MembershipObserver = { joining: ignore, joined: ignore, resumed: ignore };

/**
 * Keeps the session in some rooms, and renews their room tokens. If the server denies a room, the membership ends its scope. It
 * only pauses if the server has allowed that room before, without a room token.
 */
export class Membership {
  isJoined = false;
  /** Lasts until the next `join` or pause. */
  term = new Scope();
  /** It is set at a pause. The observer removes it when it works again, because it can need more permissions than a join. */
  withdrawal?: Withdrawal;
  /** The rooms whose latest successful join had no room token. */
  readonly #allowed = new Set<string>();
  /** The server's time until which each room token is certain to be valid. */
  readonly #deadlines = new Map<string, number>();
  /** The rooms whose denial or removal has ended or paused the membership. */
  #denied: string[] = [];
  /** Whether the pending join has taken `JOIN_WAIT_MS`. */
  #isOverdue = false;
  /** The rooms that the pending join enters with a room token. */
  readonly #tokenRooms = new Set<string>();
  /** Counts the server's requests for new tokens. */
  #renewalRequests = 0;

  readonly connection: Connection;
  readonly #ownership: Ownership;

  constructor({ connection, ownership }: Memberships, readonly scope: Scope, readonly rooms: string[], readonly observer: MembershipObserver) {
    this.connection = connection;
    this.#ownership = ownership;
    // A membership that starts after the CONNECT needs its own join, or it would receive earlier events.
    let named: string[] = [];
    scope.add(connection.observers, {
      connecting: () => {
        named = rooms.filter((room) => !this.#needsToken(room));
        for (const room of named) ownership.request(room);
        return named;
      },
      connected: (session) => {
        const lost = rooms.filter((room) => !session.rooms?.includes(room) && !session.removed?.includes(room));
        if (!session.recovered || !this.isJoined) this.join([], named.filter((room) => session.rooms?.includes(room)), session.offset);
        else if (lost.length || this.#hasLapsed()) this.join(lost);
        else {
          // A request for new tokens reaches only connected clients. A renewal must not undo a removal that the replay will announce.
          if (!rooms.some((room) => session.removed?.includes(room))) this.#renewalRequests++;
          observer.resumed();
        }
      },
      received: (entry) => {
        if (!this.isJoined || !entry.rooms.some((room) => rooms.includes(room))) return;
        if (this.#hasLapsed(entry.at)) this.join();
        else observer.received?.(entry);
      },
      notified: ({ event, args: [notice], reason }) => {
        if (event === "roomcast:token_expiring" && (notice as { reason?: string }).reason === "requested") {
          this.#renewalRequests++;
          connection.wake();
        }
        // The node has skipped an event. The history has it, or reports the gap.
        const names = event === "roomcast:gap" ? (notice as Skipped).offset && (notice as Skipped).rooms : event.endsWith("left") && notice;
        if (!Array.isArray(names)) return;
        const lost = rooms.filter((room) => names.includes(room));
        if (!lost.length) return;
        if (reason === "removed") this.deny(lost, new RoomcastError(reason, `the server has removed this client from ${lost.join()}`));
        else this.join(lost);
      },
    });
  }

  /**
   * Joins all rooms, even those that the session is in. The acknowledgements mark a position among the live events.
   * The `offset` of a new session is the acknowledgement for the rooms that its connect has `granted`.
   */
  join(lost: string[] = [], granted: string[] = [], offset?: string): void {
    // No event is passed on after a token's deadline, so the position of an expiry does not matter.
    const unexpected = lost.filter((room) => this.isJoined && this.connection.now() < (this.#deadlines.get(room) ?? Infinity));
    const term = this.#nextTerm([]);
    this.observer.joining(unexpected);
    term.after(JOIN_WAIT_MS, () => {
      this.#isOverdue = true;
      this.connection.wake();
    });
    let pending = this.rooms.length;
    const acknowledged = ({ offset }: { offset: string }) => {
      if (--pending || term.reason) return;
      this.isJoined = true;
      this.observer.joined(offset);
      this.connection.wake();
    };
    for (const room of this.rooms) {
      if (offset && granted.includes(room)) {
        this.#ownership.take(room);
        this.#allowed.add(room);
        acknowledged({ offset });
      } else this.#enter(term, room, acknowledged).catch((error: RoomcastError) => term.reason ?? this.deny([room], error));
    }
  }

  /** Sends a request whose permission can come from a room token. If that token has expired, the request waits for a new one. */
  async read<Reply>(scope: Scope, name: string, args: unknown[], options?: RequestOptions<Reply>): Promise<Reply> {
    for (;;) {
      const { term } = this;
      try {
        return await request(this.connection, scope, name, args, { ...options, when: () => this.isJoined });
      } catch (error) {
        if (!hasCode(error, "forbidden")) throw error;
        if (this.#hasLapsed()) this.join();
        if (!term.reason) throw error;
      }
    }
  }

  /** Whether a publish to the room has no join to wait for. */
  isSettled(room: string): boolean {
    return this.isJoined || this.#denied.length > 0 || (this.#isOverdue && (!this.#tokenRooms.has(room) || this.#deadlines.has(room)));
  }

  /** Whether a publish to the room may depend on this membership's room token. */
  mayGrant(room: string): boolean {
    return !this.#denied.includes(room) && (!this.isJoined || this.#deadlines.has(room));
  }

  /** Continues another membership in one room, without a further token. */
  inherit(previous: Membership, room: string): void {
    const deadline = previous.#deadlines.get(room);
    if (!deadline) return;
    this.#deadlines.set(room, deadline);
    this.isJoined = previous.isJoined && !this.#hasLapsed();
  }

  /** Ends or pauses the membership. A retry asks for one room, and for no token, so that it costs only one request. */
  deny(rooms: string[], error: RoomcastError): void {
    const [room = ""] = rooms;
    this.#denied = rooms;
    if (!this.observer.paused || !hasCode(error, "forbidden") || !this.#allowed.has(room)) return this.scope.end(error);
    const term = this.#nextTerm(rooms);
    const isNew = !this.withdrawal;
    const withdrawal = (this.withdrawal ??= new Withdrawal(error));
    const retry = () => this.#plainJoin(term, room, () => this.join()).catch((next: RoomcastError) => term.reason ?? this.deny(rooms, next));
    withdrawal.wait(term, error).then(retry, () => term.reason ?? this.scope.end(error));
    this.connection.wake();
    if (isNew) this.observer.paused(withdrawal.error);
  }

  #nextTerm(denied: string[]): Scope {
    this.term.end();
    this.isJoined = this.#isOverdue = false;
    this.#tokenRooms.clear();
    this.#denied = denied;
    this.#deadlines.clear();
    return (this.term = new Scope(this.scope));
  }

  /** Whether a room token may have expired. The event `left` can arrive after later events, or not at all. */
  #hasLapsed(at = 0): boolean {
    return Math.max(at, this.connection.now()) >= Math.min(...this.#deadlines.values());
  }

  #needsToken(room: string): boolean | undefined {
    let needsToken: boolean | undefined;
    void guard("needsRoomToken", () => (needsToken = this.connection.options.needsRoomToken?.(room)), this.connection.report);
    return needsToken;
  }

  #plainJoin(term: Scope, room: string, joined: (reply: Joined) => void): Promise<Joined> {
    const ownership = this.#ownership;
    let reject: () => void;
    return request<Joined>(this.connection, term, "join", [room], {
      sending: () => (reject = ownership.request(room)),
      failed: ({ code }) => code === "forbidden" && reject(),
      acknowledged: (reply) => {
        if (reply.assigned) ownership.release(room);
        else ownership.take(room);
        this.#allowed.add(room);
        joined(reply);
      },
    });
  }

  /** Joins one room. With a room token, it joins again after half of each token's time, and at the server's request. */
  async #enter(term: Scope, room: string, joined: (reply: { offset: string }) => void): Promise<unknown> {
    const { connection } = this;
    const rejected = connection.token;
    const needsToken = this.#needsToken(room);
    try {
      if (!needsToken) return await this.#plainJoin(term, room, joined);
    } catch (error) {
      if (!hasCode(error, "forbidden")) throw error;
    }
    this.#tokenRooms.add(room);
    /** Returns the token's deadline, or nothing if the room needs no room token. */
    const join = async (bypassCache: boolean) => {
      const token = await fetchToken(connection.options, term, connection.report, { room, bypassCache });
      if (!token?.room_grant) {
        // The policy may allow the room to a login token with newer claims.
        const isAllowed = !needsToken && !this.#deadlines.has(room) && (await connection.adoptNewClaims(term, rejected));
        if (isAllowed) return void (await this.#plainJoin(term, room, joined));
        throw new RoomcastError("forbidden", `no permission: join ${JSON.stringify(room)}`);
      }
      const deadline = token.exp * 1000 + LEEWAY_MS;
      const acknowledged = (reply: { offset: string }) => {
        const isRenewal = this.#deadlines.has(room);
        if (isRenewal && this.#hasLapsed()) return this.join();
        this.#deadlines.set(room, deadline);
        this.#allowed.delete(room);
        if (!isRenewal) joined(reply);
        connection.wake();
      };
      await request(connection, term, "join", [room, { token: token.text }], { sending: () => this.#ownership.take(room), acknowledged });
      return deadline;
    };
    for (let isRenewal = false; ; isRenewal = true) {
      // A token that is on its way during a request can have the earlier permissions.
      const requests = this.#renewalRequests;
      const deadline = await retryStale(term, connection.report, (isRetry) => join(isRetry || isRenewal));
      if (!deadline) return undefined;
      await term.wait((resolve, wait) => {
        wait.after(Math.max((deadline - connection.now()) / 2, RENEWAL_MS_MIN), resolve);
        connection.until(wait, () => this.#renewalRequests > requests).then(resolve, ignore);
      });
    }
  }
}

/** All memberships of a client. The session leaves a room that the client has joined after its last membership has ended. */
export class Memberships {
  readonly #byRoom = new Map<string, Set<Membership>>();
  readonly #leaving = new Map<string, Scope>();
  readonly ownership = new Ownership();

  constructor(readonly connection: Connection, readonly writes: ReadonlySet<Write>) {}

  /** Starts a membership, which calls its observer at once if the client is connected. */
  add(membership: Membership): void {
    const { rooms, scope } = membership;
    for (const room of rooms) {
      this.#leaving.get(room)?.end();
      const all = this.#byRoom.get(room) ?? new Set();
      this.#byRoom.set(room, all);
      scope.add(all, membership);
      scope.onEnd(() => {
        const wasLast = membership.observer !== UNOBSERVED && [...all].every(({ observer }) => observer === UNOBSERVED);
        if (wasLast && membership.mayGrant(room)) this.#stayForWrites(membership, room);
        if (!all.size) this.#leave(room);
      });
    }
    scope.onEnd(() => this.connection.wake());
    if (this.connection.link && !membership.isJoined) membership.join();
  }

  /** Whether a publish to the room has no join to wait for. */
  isSettled(room: string): boolean {
    return [...(this.#byRoom.get(room) ?? [])].every((membership) => membership.isSettled(room));
  }

  /** A leave ends the room token's permissions, so it waits for the publishes that are unfinished now. */
  #stayForWrites(previous: Membership, room: string): void {
    const writes = [...this.writes].filter(({ rooms }) => rooms.includes(room));
    if (!writes.length || this.connection.scope.reason) return;
    const membership = new Membership(this, new Scope(this.connection.scope), [room], UNOBSERVED);
    membership.inherit(previous, room);
    this.add(membership);
    let pending = writes.length;
    for (const { scope } of writes) scope.onEnd(() => --pending || membership.scope.end());
  }

  #leave(room: string): void {
    const { connection, ownership } = this;
    this.#byRoom.delete(room);
    if (!ownership.isPossible(room)) return;
    const scope = new Scope(connection.scope);
    const finish = () => {
      if (!scope.reason) ownership.release(room);
      scope.end();
    };
    const leave = async () => {
      // The result of a join is unknown. A second one shows whether the server has assigned the room.
      const isAssigned = !ownership.isCertain(room) && (await request<Joined>(connection, scope, "join", [room])).assigned;
      if (!isAssigned) await request(connection, scope, "leave", [room]);
    };
    this.#leaving.set(room, scope);
    scope.onEnd(() => this.#leaving.delete(room));
    scope.add(connection.observers, { connected: (session) => session.rooms?.includes(room) || finish() });
    // The policy can forbid the leave. The room's events then have no receiver.
    void leave().catch(ignore).finally(finish);
  }
}

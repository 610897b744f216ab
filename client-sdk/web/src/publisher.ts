import { hasCode, RoomcastError } from "./errors.js";
import type { Memberships } from "./membership.js";
import { request, TIMEOUT_MS, toError, withTimeout } from "./request.js";
import type { PublishOptions } from "./types.js";
import { type Failure, snapshot } from "./wire.js";

/** Further publishes fail with `overloaded`. */
const PENDING_PUBLISHES_MAX = 1000;
/** Further signals are dropped until the server has acknowledged one. */
const PENDING_SIGNALS_MAX = 32;

/** Sends events and signals. */
export class Publisher {
  /** The rooms of each unfinished publish. Only a room's first one is sent, because a retry would arrive after later events. */
  #pending: string[][] = [];
  #signals = 0;

  constructor(readonly memberships: Memberships) {
    memberships.connection.observers.add({ connected: () => (this.#signals = 0) });
  }

  async publish(rooms: string[], event: unknown[], { key, except, signal }: PublishOptions): Promise<{ id: string }> {
    if (this.#pending.length >= PENDING_PUBLISHES_MAX) throw new RoomcastError("overloaded", `${PENDING_PUBLISHES_MAX} publishes are already pending`);
    const { memberships } = this;
    const { connection } = memberships;
    // `randomUUID` is missing on pages without TLS.
    const target = { rooms, except, key: key || crypto.getRandomValues(new Uint32Array(4)).join("-") };
    const deadline = Date.now() + (connection.options.timeout ?? TIMEOUT_MS);
    // A pending join can carry the permission, and its subscription should receive this event.
    const when = () => rooms.every((room) => this.#pending.find((other) => other.includes(room)) === rooms && memberships.isSettled(room));
    // The server forgets a key while the device sleeps and its timers stop. A guest's keys end with the session.
    const canRepeat = (sessionId?: string) => Date.now() < deadline && (!!connection.session?.identity_hash || sessionId === connection.session?.id);

    this.#pending.push(rooms);
    try {
      const { offset } = await withTimeout(connection, connection.scope, (scope) => {
        scope.listen(signal, "abort", () => scope.end());
        return request<{ offset: string }>(connection, scope, "publish", [target, ...event], { when, canRepeat });
      });
      return { id: offset };
    } catch (error) {
      throw signal?.aborted ? signal.reason : error;
    } finally {
      this.#pending = this.#pending.filter((other) => other !== rooms);
      connection.wake();
    }
  }

  signal(rooms: string[], event: unknown[]): void {
    const { link, session, report } = this.memberships.connection;
    const [args, bytes] = snapshot([{ rooms, except: [session?.id], volatile: true }, ...event]);
    if (!link || this.#signals >= PENDING_SIGNALS_MAX || !rooms.every((room) => this.memberships.isSettled(room))) return;
    link.checkSize(bytes);
    this.#signals++;
    link.send("publish", args, (reply) => {
      this.#signals--;
      const { error } = reply as Failure;
      if (error && hasCode(toError(error), "forbidden", "invalid", "too_large")) report(toError(error));
    });
  }
}

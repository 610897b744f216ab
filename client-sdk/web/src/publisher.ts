import { hasCode, RoomcastError } from "./errors.js";
import type { Memberships } from "./membership.js";
import { request, TIMEOUT_MS, toError } from "./request.js";
import type { Scope } from "./scope.js";
import type { PublishOptions } from "./types.js";
import { type Failure, snapshot } from "./wire.js";

/** Further publishes fail with `overloaded`. */
export const PENDING_PUBLISHES_MAX = 1000;
/** Further signals are dropped until the server has acknowledged one. */
const PENDING_SIGNALS_MAX = 32;

/** Returns the functions that send events and signals. */
export function publisher(memberships: Memberships) {
  const { connection } = memberships;
  /** The rooms of each unfinished publish. Only a room's first one is sent, because a retry would arrive after later events. */
  let pending: string[][] = [];
  let signals = 0;
  connection.observers.add({ connected: () => (signals = 0) });

  async function publish(scope: Scope, rooms: string[], event: unknown[], { key, except }: PublishOptions): Promise<{ id: string }> {
    if (pending.length >= PENDING_PUBLISHES_MAX) throw new RoomcastError("overloaded", `${PENDING_PUBLISHES_MAX} publishes are already pending`);
    // `randomUUID` is missing on pages without TLS.
    const target = { rooms, except, key: key || crypto.getRandomValues(new Uint32Array(4)).join("-") };
    const deadline = Date.now() + (connection.options.timeout ?? TIMEOUT_MS);
    // A pending join can carry the permission, and its subscription should receive this event.
    const when = () => rooms.every((room) => pending.find((other) => other.includes(room)) === rooms && memberships.isSettled(room));
    // The server forgets a key while the device sleeps and its timers stop. A guest's keys end with the session.
    const canRepeat = (sessionId?: string) => Date.now() < deadline && (!!connection.session?.identity_hash || sessionId === connection.session?.id);

    pending.push(rooms);
    try {
      const { offset } = await request<{ offset: string }>(connection, scope, "publish", [target, ...event], { when, canRepeat });
      return { id: offset };
    } finally {
      pending = pending.filter((other) => other !== rooms);
      connection.wake();
    }
  }

  function signal(rooms: string[], event: unknown[]): void {
    const { link, session, report } = connection;
    const [args, bytes] = snapshot([{ rooms, except: [session?.id], volatile: true }, ...event]);
    if (!link || signals >= PENDING_SIGNALS_MAX || !rooms.every((room) => memberships.isSettled(room))) return;
    link.checkSize(bytes);
    signals++;
    link.send("publish", args, (reply) => {
      signals--;
      const { error } = reply as Failure;
      if (error && hasCode(toError(error), "forbidden", "invalid", "too_large")) report(toError(error));
    });
  }

  return { publish, signal };
}

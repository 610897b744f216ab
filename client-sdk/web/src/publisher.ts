import { RoomcastError } from "./errors.js";
import type { Memberships } from "./membership.js";
import { request, TIMEOUT_MS } from "./request.js";
import type { Scope } from "./scope.js";
import type { PublishOptions } from "./types.js";
import { randomKey } from "./wire.js";

/** Further publishes fail with `overloaded`. */
export const PENDING_PUBLISHES_MAX = 1000;

/** Returns the function that sends events. */
export function publisher(memberships: Memberships) {
  const { connection } = memberships;
  /** The rooms of each unfinished publish. Only a room's first one is sent, because a retry would arrive after later events. */
  let pending: string[][] = [];

  async function publish(scope: Scope, rooms: string[], event: unknown[], { key, except }: PublishOptions): Promise<{ id: string }> {
    if (pending.length >= PENDING_PUBLISHES_MAX) throw new RoomcastError("overloaded", `${PENDING_PUBLISHES_MAX} publishes are already pending`);
    const target = { rooms, except, key: key || randomKey() };
    const deadline = Date.now() + (connection.options.timeout ?? TIMEOUT_MS);
    // A pending join can carry the permission, and its subscription should receive this event.
    const when = () => rooms.every((room) => pending.find((other) => other.includes(room)) === rooms && memberships.isSettled(room));
    // The server forgets a key while the device sleeps and its timers stop. A guest's keys end with the session.
    const canRepeat = (sessionId?: string) => Date.now() < deadline && (!!connection.session?.identity_hash || sessionId === connection.session?.id);

    pending.push(rooms);
    try {
      const send = () => request<{ offset: string }>(connection, scope, "publish", [target, ...event], { when, canRepeat });
      const { offset } = await connection.withNewClaims(scope, send);
      return { id: offset };
    } finally {
      pending = pending.filter((other) => other !== rooms);
      connection.wake();
    }
  }

  return publish;
}

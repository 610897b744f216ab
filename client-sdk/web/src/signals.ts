import { hasCode } from "./errors.js";
import type { Memberships } from "./membership.js";
import { toError } from "./request.js";
import { Scope } from "./scope.js";
import { type Failure, snapshot } from "./wire.js";

/** This many signals can be sent at once, or can be unacknowledged. It is also the number that can wait. */
const SIGNALS_MAX = 32;
/** The lasting rate is 30 signals per second, which is smooth enough for a cursor. */
const INTERVAL_MS = 1000 / 30;
/** The pause after a rejection that names no time. */
const PAUSE_MS = 1000;

/** Returns the function that sends signals. A signal that has to wait is replaced by the next one with its name and rooms. */
export function signaller(memberships: Memberships): (rooms: string[], event: unknown[]) => void {
  const { connection } = memberships;
  const waiting = new Map<string, unknown[]>();
  let unacknowledged = 0;
  /** When the next signal may be sent. It lies in the past while a burst is allowed. */
  let dueAt = -Infinity;
  let timer: Scope | undefined;

  connection.observers.add({
    connected() {
      unacknowledged = 0;
      waiting.clear();
    },
  });

  function acknowledged(reply: unknown): void {
    unacknowledged--;
    const failure = (reply as Failure).error;
    const error = failure && toError(failure);
    if (hasCode(error, "rate_limited", "overloaded")) dueAt = Math.max(dueAt, performance.now() + (failure?.retry_after_ms ?? PAUSE_MS));
    else if (error && hasCode(error, "forbidden", "invalid", "too_large")) connection.report(error);
    flush();
  }

  function flush(): void {
    const { link } = connection;
    for (const [key, args] of waiting) {
      const now = performance.now();
      if (!link || unacknowledged >= SIGNALS_MAX) return;
      if (dueAt > now) return retryAfter(dueAt - now, link.scope);
      dueAt = Math.max(dueAt, now - SIGNALS_MAX * INTERVAL_MS) + INTERVAL_MS;
      waiting.delete(key);
      unacknowledged++;
      link.send("publish", args, acknowledged);
    }
  }

  function retryAfter(ms: number, parent: Scope): void {
    if (timer && !timer.reason) return;
    const scope = (timer = new Scope(parent));
    scope.after(ms, () => {
      scope.end();
      flush();
    });
  }

  return (rooms, event) => {
    const { link, session } = connection;
    const [args, bytes] = snapshot([{ rooms, except: [session?.id], volatile: true }, ...event]);
    if (!link || !rooms.every((room) => memberships.isSettled(room))) return;
    link.checkSize(bytes);
    const key = JSON.stringify([event[0], rooms]);
    if (waiting.size < SIGNALS_MAX || waiting.has(key)) waiting.set(key, args);
    flush();
  };
}

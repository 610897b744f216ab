import { RoomcastError } from "./errors.js";
import type { Link } from "./link.js";
import type { Memberships } from "./membership.js";
import { request, TIMEOUT_MS } from "./request.js";
import { ignore, type Scope } from "./scope.js";
import type { PublishOptions } from "./types.js";
import { type Failure, isTemporary, isUncertain, randomKey, type Snapshot, snapshot, type WireError } from "./wire.js";

/** Further publishes fail with `overloaded`. */
export const PENDING_PUBLISHES_MAX = 1000;
/** So many publishes in flight to one room allow 200 per second at a round trip of 320 ms. */
const WINDOW_MAX = 64;
/** The longest time for which an ended publish holds back later ones. It equals the longest delay between retries. */
const PAUSE_MS_MAX = 5000;
/** The node's limit. */
const KEY_BYTES_MAX = 256;

/** The server would reject an invalid key, and also each later publish that names it. */
function keyText(key: unknown): string {
  const text = typeof key === "bigint" || Number.isSafeInteger(key) ? String(key) : key;
  if (typeof text === "string" && new Blob([text]).size <= KEY_BYTES_MAX) return text;
  throw new RoomcastError("invalid", `key must be an integer, or a text of at most ${KEY_BYTES_MAX} bytes`);
}

interface Queue {
  /** The unfinished publishes of one room, in the order of the calls. */
  pending: Pending[];
  /** It shrinks after a rejection that needs a retry, because later publishes would use up the rate limit in vain. */
  window: number;
}

/** An unfinished publish. */
interface Pending {
  number: number;
  rooms: string[];
  key: string;
  /** Whether the key is random. The server can know another key without having applied the publishes before it. */
  isKeyNew: boolean;
  /** The link on which an attempt is in flight. */
  link?: Link;
  /** The wait that the server has demanded in its latest response. */
  pauseMs?: number | null;
}

interface Acknowledgement {
  offset: string;
  after_keys_max?: number;
}

/**
 * Returns the function that sends events.
 *
 * A publish names the keys of the unfinished publishes before it, and the server rejects it unless it has applied those. A failed
 * attempt therefore cannot be overtaken. A server that does not offer this gets one publish per room at a time.
 */
export function publisher(memberships: Memberships) {
  const { connection } = memberships;
  const queues = new Map<string, Queue>();
  let started = 0;
  let unfinished = 0;
  /** The most keys that the current link's server accepts. */
  let keysMax = 0;
  const queueOf = (room: string): Queue => queues.get(room) ?? { pending: [], window: WINDOW_MAX };

  connection.observers.add({ connected: () => (keysMax = 0) });

  /** Returns the keys that a publish must name, or nothing if it must wait. */
  function keysBefore(own: Pending): string[] | undefined {
    const keys = new Set<string>();
    for (const room of own.rooms) {
      const { pending, window } = queueOf(room);
      // A pending join can carry the permission, and its subscription should receive this event.
      if (own.number > (pending[window - 1]?.number ?? Infinity) || !memberships.isSettled(room)) return undefined;
      for (let index = pending.indexOf(own), other; (other = pending[--index]); ) {
        if (other.link !== connection.link) return undefined;
        keys.add(other.key);
        if (other.isKeyNew) break;
      }
    }
    return keys.size > keysMax ? undefined : [...keys];
  }

  function send(scope: Scope, own: Pending, [event, eventBytes]: Snapshot, except: PublishOptions["except"]): Promise<Acknowledgement> {
    const [[target], targetBytes] = snapshot([{ rooms: own.rooms, except, key: own.key }]);
    const deadline = Date.now() + (connection.options.timeout ?? TIMEOUT_MS);
    let hasPredecessors = false;
    const isEarly = ({ code }: WireError) => hasPredecessors && code === "out_of_order";
    const options = {
      when: () => !!keysBefore(own),
      // The server forgets a key while the device sleeps and its timers stop. A guest's keys end with the session.
      canRepeat: (sessionId?: string) => Date.now() < deadline && (!!connection.session?.identity_hash || sessionId === connection.session?.id),
      sending() {
        own.link = connection.link;
        queueMicrotask(() => connection.wake());
      },
      // After an outage, every caller can give up before its response. The backlog drains only if those responses count too.
      responded({ after_keys_max = 0, ok, error }: Acknowledgement & Failure) {
        if (ok) keysMax = after_keys_max;
        own.pauseMs = error?.retry_after_ms;
        for (const queue of own.rooms.map(queueOf)) {
          if (!error || !(isEarly(error) || isTemporary(error))) queue.window = Math.min(queue.window + 1, WINDOW_MAX);
          else if (!isUncertain(error)) queue.window = 1;
        }
      },
      failed(error: WireError) {
        own.link = undefined;
        return isEarly(error);
      },
    };
    const nextAttempt = (): Snapshot => {
      const keys = keysBefore(own) ?? [];
      hasPredecessors = keys.length > 0;
      const order = hasPredecessors ? { after_keys: keys } : {};
      return [[{ ...(target as object), ...order }, ...event], targetBytes + eventBytes + snapshot([order])[1]];
    };
    return connection.withNewClaims(scope, () => request(connection, scope, "publish", nextAttempt, options));
  }

  function dequeue(own: Pending): void {
    for (const room of own.rooms) {
      const { pending } = queueOf(room);
      pending.splice(pending.indexOf(own), 1);
      if (!pending.length) queues.delete(room);
    }
    connection.wake();
  }

  return async function publish(scope: Scope, rooms: string[], event: Snapshot, { key, except }: PublishOptions): Promise<{ id: string }> {
    if (unfinished >= PENDING_PUBLISHES_MAX) throw new RoomcastError("overloaded", `${PENDING_PUBLISHES_MAX} publishes are already pending`);
    const isKeyNew = key === undefined;
    const own: Pending = { number: started++, rooms, key: isKeyNew ? randomKey() : keyText(key), isKeyNew };
    unfinished++;
    for (const room of rooms) {
      const queue = queueOf(room);
      queue.pending.push(own);
      queues.set(room, queue);
    }
    try {
      return { id: (await send(scope, own, event, except)).offset };
    } finally {
      unfinished--;
      own.link = undefined;
      // The pause outlasts the call. Otherwise each publish of a burst would be sent just before its own timeout.
      if (own.pauseMs) connection.scope.sleep(Math.min(own.pauseMs, PAUSE_MS_MAX)).then(() => dequeue(own), ignore);
      else dequeue(own);
    }
  };
}

// Drops the operations of handlers that run although their client stays connected: `connection` for a socket that this
// process takes over, and `disconnect` for a socket that goes to another process.
import { AsyncLocalStorage } from "node:async_hooks";
import type { BroadcastOptions } from "socket.io-adapter";
import { isAwaitedByMarked, isInInterval, marked } from "../internals.js";

interface Scope {
  /** After the `connection` handlers have returned, only "own events" are dropped. */
  drops: "nothing" | "own events" | "events" | "everything";
  socket?: string | undefined;
}

const scopes = new AsyncLocalStorage<Scope>();
const QUIET_MS = 1000;

/**
 * Runs `connection` handlers, and drops their events for one second. Work that they start without awaiting it may serve other
 * sockets too. It loses only the events that it emits through `socket`, and an interval loses none.
 */
export function connectQuietly(socket: string | undefined, run: () => void): void {
  const scope: Scope = { drops: "events", socket };
  try {
    enter(scope, run);
  } finally {
    // Socket.IO calls the `connection` handlers in the tick before this one.
    process.nextTick(() => { scope.drops = "own events"; });
  }
}

/** Runs `disconnect` handlers. Their operations, and those of the work that they start, are dropped for one second. */
export function disconnectQuietly(run: () => void): void {
  enter({ drops: "everything" }, run);
}

function enter(scope: Scope, run: () => void): void {
  setTimeout(() => { scope.drops = "nothing"; }, QUIET_MS).unref();
  scopes.run(scope, run);
}

/** Takes the promise of an `async` handler. If the handler has started quietly, it stays quiet after its awaits. */
export function keepQuiet(result: unknown): unknown {
  return scopes.getStore()?.drops === "events" ? marked(result) : result;
}

/** `target` is a socket's ID, or the options of a broadcast. */
export function isDropped(isEvent: boolean, target?: string | BroadcastOptions): boolean {
  const scope = scopes.getStore();
  if (!scope || scope.drops === "nothing") return false;
  if (scope.drops === "everything") return true;
  // Everything that a handler starts inherits its scope, including the work that it does not await.
  return isEvent && (scope.drops === "events" || (namesSocket(target, scope) && !isInInterval()) || isAwaitedByMarked());
}

function namesSocket(target: string | BroadcastOptions | undefined, { socket }: Scope): boolean {
  if (socket === undefined) return false;
  if (typeof target !== "object") return target === socket;
  return target.except?.has(socket) === true || (target.rooms.size === 1 && target.rooms.has(socket));
}

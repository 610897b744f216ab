// Drops the operations of handlers that run although their client stays connected: `connection` for a socket that this
// process takes over, and `disconnect` for a socket that goes to another process.
import { AsyncLocalStorage } from "node:async_hooks";

interface Scope {
  drops: "nothing" | "events" | "everything";
  /** Whether the scope covers only the code that a handler awaits. */
  isNarrow: boolean;
}

const scopes = new AsyncLocalStorage<Scope>();
const QUIET_MS = 1000;
const FRAMES_MAX = 100;
const MARKER = "roomcast:quiet";
/** The function's name is a string, so that a minifier keeps it. */
const marked = { [MARKER]: async (result: unknown) => await result }[MARKER];

/**
 * Runs handlers, and drops their own operations for up to one second. A timer or loop that they start may serve other
 * sockets too, so its operations are carried out.
 */
export function quietly(drops: "events" | "everything", run: () => void): void {
  const scope = { drops, isNarrow: false };
  try {
    enter(scope, run);
  } finally {
    // Socket.IO calls the `connection` handlers in the tick before this one.
    process.nextTick(() => { scope.isNarrow = true; });
  }
}

/** For the last handlers of a closed server. No other socket remains, so this also covers the work that they start. */
export function quietlyAtClose(run: () => void): void {
  enter({ drops: "everything", isNarrow: false }, run);
}

function enter(scope: Scope, run: () => void): void {
  setTimeout(() => { scope.drops = "nothing"; }, QUIET_MS).unref();
  scopes.run(scope, run);
}

/** Takes the promise of an `async` handler. If the handler has started quietly, it stays quiet after its awaits. */
export function keepQuiet(result: unknown): unknown {
  return scopes.getStore()?.isNarrow === false ? marked(result) : result;
}

export function isDropped(isEvent: boolean): boolean {
  const scope = scopes.getStore();
  if (!scope || scope.drops === "nothing" || (scope.drops === "events" && !isEvent)) return false;
  return !scope.isNarrow || isAwaitedByHandler();
}

/** Everything that a handler starts inherits its scope. Only V8's asynchronous stack trace shows what the handler awaits. */
function isAwaitedByHandler(): boolean {
  const { stackTraceLimit } = Error;
  Reflect.set(Error, "stackTraceLimit", FRAMES_MAX);
  const trace: { stack?: unknown } = new Error();
  Reflect.set(Error, "stackTraceLimit", stackTraceLimit);
  return String(trace.stack).includes(MARKER);
}

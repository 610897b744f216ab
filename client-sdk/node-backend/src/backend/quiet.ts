import { AsyncLocalStorage } from "node:async_hooks";

type Drops = "nothing" | "events" | "everything";

/**
 * Code of the application that runs once more than its clients are to notice: `connection` for a socket that is taken
 * over, `disconnect` for one that outlives this process.
 */
const scope = new AsyncLocalStorage<{ drops: Drops }>();
const QUIET_MS = 1000;
let used = false;

/** Runs something whose operations are dropped, for one second also those after its awaits. */
export function quietly<T>(drops: Drops, run: () => T): T {
  used = true;
  const store = { drops };
  // A timer that it starts is not to be mute for ever.
  setTimeout(() => { store.drops = "nothing"; }, QUIET_MS).unref();
  return scope.run(store, run);
}

export function isDropped(isEvent: boolean): boolean {
  if (!used) return false;
  const drops = scope.getStore()?.drops ?? "nothing";
  return drops === "everything" || (drops === "events" && isEvent);
}

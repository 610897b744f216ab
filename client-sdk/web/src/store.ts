import { guard, type Report } from "./errors.js";
import { Scope } from "./scope.js";
import type { Store } from "./types.js";

/** How long the listeners can lag after a deferred change. */
const DEFERRAL_MS = 50;

/** Listeners are called once for a burst of deferred changes. `get` always returns the newest value. */
type Setter<Value> = (value: Value, isDeferred?: boolean) => void;

/** Creates a store and its setter. `start` runs at the first listener, and its scope ends after the last one. */
export function createStore<Value>(initial: Value, report: Report, start?: (scope: Scope) => void): [Store<Value>, Setter<Value>] {
  const listeners = new Set<() => void>();
  let value = initial;
  let scope: Scope | undefined;
  let timer: ReturnType<typeof setTimeout> | undefined;

  const subscribe = (listener: (value: Value) => void) => {
    const notify = () => void guard("a store's listener", () => listener(value), report);
    if (start && !scope) start((scope = new Scope()));
    listeners.add(notify);
    notify();
    return () => {
      if (!listeners.delete(notify) || listeners.size || !scope) return;
      scope.end();
      scope = undefined;
      value = initial;
    };
  };
  const notifyAll = () => {
    clearTimeout(timer);
    timer = undefined;
    for (const notify of [...listeners]) if (listeners.has(notify)) notify();
  };
  const set: Setter<Value> = (next, isDeferred) => {
    value = next;
    if (isDeferred) timer ??= setTimeout(notifyAll, DEFERRAL_MS);
    else notifyAll();
  };
  return [{ get: () => value, subscribe }, set];
}

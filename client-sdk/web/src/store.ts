import { guard, type Report } from "./errors.js";
import { Scope } from "./scope.js";
import type { Store } from "./types.js";

/** Creates a store and its setter. `start` runs at the first listener, and its scope ends after the last one. */
export function createStore<Value>(initial: Value, report: Report, start?: (scope: Scope) => void): [Store<Value>, (value: Value) => void] {
  const listeners = new Set<() => void>();
  let value = initial;
  let scope: Scope | undefined;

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
  const set = (next: Value) => {
    value = next;
    for (const notify of [...listeners]) if (listeners.has(notify)) notify();
  };
  return [{ get: () => value, subscribe }, set];
}

import { RoomcastError } from "./errors.js";

/** The reason of a scope that ends without a failure. */
export const CLOSED = new RoomcastError("closed", "the client or the subscription was closed");

/** A longer timer would fire immediately. */
const TIMER_MS_MAX = 2 ** 31 - 1;

/** Returns the delay before a retry. `attempt` counts from 0. */
export const backoff = (attempt: number, first = 250, max = 5000): number =>
  Math.min(first * 2 ** attempt, max) * (0.5 + Math.random() / 2);

export const ignore = (): void => {};

/** The lifetime of some work. Its end removes the work's timers and listeners, rejects its waits, and ends its child scopes. */
export class Scope {
  /** Why the scope has ended. */
  reason?: RoomcastError;
  /** When a timeout ends the scope, on the clock of `performance.now`. */
  deadline = Infinity;
  readonly #cleanups = new Set<(reason: RoomcastError) => void>();

  constructor(parent?: Scope) {
    if (parent) this.onEnd(parent.onEnd(this.end));
  }

  readonly end = (reason = CLOSED): void => {
    if (this.reason) return;
    this.reason = reason;
    for (const cleanup of this.#cleanups) cleanup(reason);
    this.#cleanups.clear();
  };

  /** Returns a function that cancels the call. */
  onEnd(cleanup: (reason: RoomcastError) => void): () => void {
    if (this.reason) cleanup(this.reason);
    else this.#cleanups.add(cleanup);
    return () => this.#cleanups.delete(cleanup);
  }

  check(): void {
    if (this.reason) throw this.reason;
  }

  /** Keeps an item in a set until the end. */
  add<Item>(set: Set<Item>, item: Item): void {
    set.add(item);
    this.onEnd(() => set.delete(item));
  }

  /** Listens until the end. In Node.js, `globalThis` has no events. */
  listen(target: Partial<EventTarget> | undefined, name: string, listener: () => void): void {
    target?.addEventListener?.(name, listener);
    this.onEnd(() => target?.removeEventListener?.(name, listener));
  }

  after(ms: number, action: () => void): void {
    const timer = setTimeout(action, Math.min(ms, TIMER_MS_MAX));
    this.onEnd(() => clearTimeout(timer));
  }

  /** Waits for `resolve`. `start` gets a scope that lasts as long as the wait. Ending that scope rejects the wait. */
  wait<Value = void>(start: (resolve: (value: Value) => void, scope: Scope) => unknown): Promise<Value> {
    return new Promise((resolve, reject) => {
      this.check();
      const scope = new Scope(this);
      scope.onEnd(reject);
      start((value) => {
        resolve(value);
        scope.end();
      }, scope);
    });
  }

  sleep(ms: number): Promise<void> {
    return this.wait((resolve, scope) => scope.after(ms, resolve));
  }
}

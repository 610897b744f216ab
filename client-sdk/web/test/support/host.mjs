// A serverless host with a virtual clock. The end of a request cancels its timers, and so the responses that it waits for.
import { AsyncLocalStorage } from "node:async_hooks";

/** Replaces the global timers and clocks until `restore`. */
export function startHost() {
  const [context, timers, real] = [new AsyncLocalStorage(), new Set(), { setTimeout, clearTimeout }];
  const dateNow = Date.now;
  const host = {
    now: 0,
    current: () => context.getStore(),
    /** Runs a handler as part of a request. Setting the request's `hasEnded` ends it. */
    run: (request, handler) => context.run(request, handler),
    sleep: (ms) => new Promise((resolve) => setTimeout(resolve, ms)),
    /** Fires the timers in order, until none is left. */
    async drain() {
      for (let fired = 0; await new Promise(setImmediate), timers.size; fired++) {
        if (fired > 1_000_000) throw new Error("the timers never end");
        const timer = [...timers].reduce((first, other) => (other.at < first.at ? other : first));
        timers.delete(timer);
        host.now = Math.max(host.now, timer.at);
        if (!timer.request?.hasEnded) context.run(timer.request, timer.action);
      }
    },
    restore() {
      Object.assign(globalThis, real);
      Date.now = dateNow;
      delete performance.now;
    },
  };
  globalThis.setTimeout = (action, ms = 0) => {
    const timer = { action, at: host.now + ms, request: context.getStore() };
    timers.add(timer);
    return timer;
  };
  globalThis.clearTimeout = (timer) => void timers.delete(timer);
  Date.now = performance.now = () => Math.floor(host.now);
  return host;
}

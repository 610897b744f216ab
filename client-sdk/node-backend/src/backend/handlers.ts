import type { EventEmitter } from "node:events";
import { types } from "node:util";
import type { Socket } from "socket.io";
import { hasMiddlewares, isPending, wrapEventMiddlewares, wrapPacketWrites } from "../internals.js";
import { ACK } from "../text.js";

type Listener = (...args: unknown[]) => unknown;

/** Some work never ends, such as a middleware that drops an event. It is ignored this long after the latest start. */
const PATIENCE_MS = { connecting: 3000, middlewares: 3000, listeners: 30_000, declared: Infinity };
/** How long the open acknowledgements of an ended socket count as work. A handler need not acknowledge at all. */
const LAST_ACKS_MS = 3000;
/** Settled promises are forgotten when their list has doubled, but not while it is shorter than this. */
const PROMISES_MIN = 16;

/** Counts unfinished work. */
export class Activity {
  private count = 0;
  private startedAt = 0;
  /** The references are weak, because a collected promise can no longer settle. */
  private promises: WeakRef<Promise<unknown>>[] = [];
  private pruneAt = PROMISES_MIN;

  constructor(private readonly kind: keyof typeof PATIENCE_MS) {}

  get isRunning(): boolean {
    return this.isRunningSince(Date.now());
  }

  /** Like `isRunning`, but the time after `time` does not use up the patience. */
  isRunningSince(time: number): boolean {
    if (time >= this.startedAt + PATIENCE_MS[this.kind]) return false;
    for (let last; (last = this.promises.at(-1)) && !isOpen(last);) this.promises.pop();
    return this.count > 0 || this.promises.length > 0;
  }

  /**
   * Counts the promise that a plain function has returned, such as a compiled `async` function. Other code may hold it too, so
   * awaiting it would change which rejections are unhandled. Another kind of thenable is ignored, because `then` can start a query.
   */
  observe(result: unknown): void {
    if (!types.isPromise(result)) return;
    this.startedAt = Date.now();
    if (this.promises.length >= this.pruneAt) {
      this.promises = this.promises.filter(isOpen);
      this.pruneAt = Math.max(PROMISES_MIN, 2 * this.promises.length);
    }
    this.promises.push(new WeakRef(result));
  }

  /** Returns the function that ends the work. Only its first call counts. */
  start(): () => void {
    let share = 1;
    [this.count, this.startedAt] = [this.count + 1, Date.now()];
    return () => { [this.count, share] = [this.count - share, 0]; };
  }
}

function isOpen(reference: WeakRef<Promise<unknown>>): boolean {
  const promise = reference.deref();
  return promise !== undefined && isPending(promise);
}

/** Counts a socket's unfinished middlewares and listeners, so that `io.close()` can wait for them. */
export class Handlers {
  /** The `connection` handlers. Some of them loop until the socket ends. */
  readonly connecting = new Activity("connecting");
  readonly middlewares = new Activity("middlewares");
  readonly listeners = new Activity("listeners");

  constructor(private readonly allListeners: Activity) {}

  /** `dropped` receives the name of an event that passes its middlewares after the socket has ended. */
  watch(socket: Socket, dropped: (event: string) => void): void {
    this.watchMiddlewares(socket, dropped);
    this.watchListeners(socket);
  }

  /** The acknowledgements of an ended socket reach no client, but they show that callback-style handlers have finished. */
  watchLastAcks(socket: Socket, due: number): void {
    const end = this.allListeners.start();
    setTimeout(end, LAST_ACKS_MS).unref();
    wrapPacketWrites(socket, (write) => (packet, options) => {
      if ((packet as { type: number }).type !== ACK) write(packet, options);
      else if (--due === 0) end();
    });
  }

  private watchMiddlewares(socket: Socket, dropped: (event: string) => void): void {
    wrapEventMiddlewares(socket, (run) => (event, next) => {
      const end = hasMiddlewares(socket) ? this.middlewares.start() : undefined;
      run(event, end ? (error) => {
        end();
        if (!error && !socket.connected) dropped(String(event[0]));
        next(error);
      } : next);
    });
  }

  private watchListeners(socket: EventEmitter): void {
    const on = socket.on.bind(socket), activities = [this.listeners, this.allListeners];
    const counting = (name: string | symbol, listener: Listener, isOnce: boolean) => {
      // The emitter throws its usual error.
      if (typeof listener !== "function") return on(name, listener);
      const isAsync = types.isAsyncFunction(listener);
      let isSpent = false;
      const counted: Listener = (...args) => {
        if (isSpent) return undefined;
        isSpent = isOnce;
        if (isOnce) socket.off(name, counted);
        const ends = isAsync ? activities.map((activity) => activity.start()) : [], result = listener.apply(socket, args);
        if (isAsync) return Promise.resolve(result).finally(() => { for (const end of ends) end(); });
        for (const activity of activities) activity.observe(result);
        return result;
      };
      // `off` and `listeners` find the original by this property.
      return on(name, Object.assign(counted, { listener }));
    };
    socket.on = socket.addListener = (name, listener: Listener) => counting(name, listener, false);
    socket.once = (name, listener: Listener) => counting(name, listener, true);
  }
}

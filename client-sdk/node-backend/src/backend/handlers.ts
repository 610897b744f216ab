import type { EventEmitter } from "node:events";
import { types } from "node:util";
import type { Socket } from "socket.io";
import { ACK } from "../text.js";

type Listener = (...args: unknown[]) => unknown;
/** The private members with which Socket.IO runs the middlewares of `socket.use`. */
interface Middlewares { fns: unknown[]; run: (event: unknown[], next: (error?: Error) => void) => void }

/** Some work never ends, such as a middleware that drops an event. It is ignored this long after the latest start. */
const PATIENCE_MS = { connecting: 3000, middlewares: 3000, listeners: 30_000, declared: Infinity };
/** How long the open acknowledgements of an ended socket count as work. A handler need not acknowledge at all. */
const LAST_ACKS_MS = 3000;

/** Counts unfinished work. */
export class Activity {
  private count = 0;
  private startedAt = 0;

  constructor(private readonly kind: keyof typeof PATIENCE_MS) {}

  get isRunning(): boolean {
    return this.isRunningSince(Date.now());
  }

  /** Like `isRunning`, but the time after `time` does not use up the patience. */
  isRunningSince(time: number): boolean {
    return this.count > 0 && time < this.startedAt + PATIENCE_MS[this.kind];
  }

  /** Returns the function that ends the work. Only its first call counts. */
  start(): () => void {
    let share = 1;
    [this.count, this.startedAt] = [this.count + 1, Date.now()];
    return () => { [this.count, share] = [this.count - share, 0]; };
  }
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
  watchLastAcks({ client }: Socket, due: number): void {
    const end = this.allListeners.start(), write = client._packet.bind(client);
    setTimeout(end, LAST_ACKS_MS).unref();
    client._packet = (packet, options) => {
      if ((packet as { type: number }).type !== ACK) write(packet, options);
      else if (--due === 0) end();
    };
  }

  private watchMiddlewares(socket: Socket, dropped: (event: string) => void): void {
    const middlewares = socket as unknown as Middlewares, { run } = middlewares;
    middlewares.run = (event, next) => {
      const end = middlewares.fns.length ? this.middlewares.start() : undefined;
      run.call(socket, event, end ? (error) => {
        end();
        if (!error && !socket.connected) dropped(String(event[0]));
        next(error);
      } : next);
    };
  }

  /** Only `async` functions are counted. Observing a promise that others hold too would change which rejections are unhandled. */
  private watchListeners(socket: EventEmitter): void {
    const on = socket.on.bind(socket), once = socket.once.bind(socket);
    const counting = (name: string | symbol, listener: Listener, isOnce: boolean) => {
      let isSpent = false;
      const counted: Listener = async (...args: unknown[]) => {
        if (isSpent) return undefined;
        isSpent = isOnce;
        if (isOnce) socket.off(name, counted);
        const ends = [this.listeners.start(), this.allListeners.start()];
        try {
          return await listener.apply(socket, args);
        } finally {
          for (const end of ends) end();
        }
      };
      // `off` and `listeners` find the original by this property.
      return on(name, Object.assign(counted, { listener }));
    };
    socket.on = socket.addListener = (name, listener: Listener) => types.isAsyncFunction(listener) ? counting(name, listener, false) : on(name, listener);
    socket.once = (name, listener: Listener) => types.isAsyncFunction(listener) ? counting(name, listener, true) : once(name, listener);
  }
}

// Decides when a server gets its first clients (README.md, "Starting").
import type { Server as Listener } from "node:net";
import type { Server } from "socket.io";
import { middlewaresOf, namespacesOf, parentsOf } from "../internals.js";
import { warn } from "../nodes.js";

/** How long a server may take to get its first middleware or `connection` handler, and to listen after that. */
const PATIENCE_MS = { setUp: 30_000, listen: 10_000 };
const STEP_MS = 100;

export interface StartupHandler {
  /** The number of checks that the engines apply to a client. */
  countGuards: () => number;
  started: () => void;
  /** The server listens, and the clients so far have missed some of its middlewares or handlers. */
  startedTooEarly: () => void;
}

/**
 * Socket.IO has no clients before `listen()`, so applications add their authentication at any time before that call. With
 * Roomcast, they need not listen at all. Without `waitForListen`, only time distinguishes such a server from a slow start.
 */
export class Startup {
  hasStarted = false;
  private isFinished = false;
  private readonly listeners = new Set<Listener>();
  /** Counted in steps, so that a blocked event loop does not use up the time. */
  private readonly waitedMs = { setUp: 0, listen: 0 };
  private functionsAtStart = 0;
  private readonly timer = setInterval(() => { this.check(STEP_MS); }, STEP_MS).unref();

  constructor(private readonly io: Server, private readonly waitForListen: boolean | undefined, private readonly handler: StartupHandler) {
    setImmediate(() => { this.check(0); });
  }

  /** Watches an HTTP server, by default the one that was attached last. */
  watch(listener = this.io.httpServer as Listener | undefined): void {
    if (!listener || this.isFinished || this.listeners.has(listener)) return;
    this.listeners.add(listener.on("listening", this.listening));
    if (listener.listening) this.listening();
  }

  /** Handles `ready()`, which an application may also await before it sets its server up. */
  request(): void {
    if (!this.isUndecided) return;
    if (this.waitForListen === false || !this.listeners.size || setupOf(this.io).functions) this.start();
  }

  /** Stops watching. A server that has not started by now does not start. */
  finish(): void {
    this.isFinished = true;
    clearInterval(this.timer);
    for (const listener of this.listeners) listener.off("listening", this.listening);
  }

  private get isUndecided(): boolean {
    return !this.hasStarted && !this.isFinished && !this.waitForListen;
  }

  private check(elapsedMs: number): void {
    if (!this.isUndecided) return;
    const { hasHandler, functions } = setupOf(this.io), phase = functions ? "listen" : "setUp";
    this.waitedMs[phase] += elapsedMs;
    if (this.waitForListen === false || (hasHandler && !this.listeners.size)) this.start();
    else if (this.waitedMs[phase] >= PATIENCE_MS[phase]) {
      warn("roomcast: the server has not listened, and now admits clients; set `waitForListen` to true if it listens later, or else to false");
      this.start();
    }
  }

  private readonly listening = (): void => {
    this.finish();
    if (!this.hasStarted) this.start();
    else if (this.waitForListen === undefined && this.countFunctions() > this.functionsAtStart) {
      warn("roomcast: the server admitted clients before it was set up, so they must reconnect; set `waitForListen` to true");
      this.handler.startedTooEarly();
    }
  };

  private start(): void {
    clearInterval(this.timer);
    [this.hasStarted, this.functionsAtStart] = [true, this.countFunctions()];
    this.handler.started();
  }

  private countFunctions(): number {
    return setupOf(this.io).functions + this.handler.countGuards();
  }
}

/** Counts the middlewares and `connection` handlers of all namespaces. */
function setupOf(io: Server): { hasHandler: boolean; functions: number } {
  const parents = parentsOf(io);
  // A child has copies of its parent's functions, and appears whenever a client asks for it.
  const declared = [...namespacesOf(io).values()].filter((nsp) => !parents.some(({ children }) => children.has(nsp)));
  let [handlers, middlewares] = [0, 0];
  for (const nsp of [...declared, ...parents]) {
    handlers += nsp.listenerCount("connection") + nsp.listenerCount("connect");
    middlewares += middlewaresOf(nsp).length;
  }
  return { hasHandler: handlers > 0, functions: handlers + middlewares };
}

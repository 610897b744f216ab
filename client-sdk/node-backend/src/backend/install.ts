import type { EventEmitter } from "node:events";
import type { Namespace, Server, Socket } from "socket.io";
import { bridged, flushBridge } from "../bridge.js";
import { Emitter } from "../emitter.js";
import { awaitAdaptersInClose, checkRuntime, expressionsOf, guardsOf, isBuiltIn, middlewaresOf, namespacesOf, parentsOf } from "../internals.js";
import { checkNodesOptions, warn } from "../nodes.js";
import { guardEmptyRooms } from "../rooms.js";
import { flushedNamespace } from "../sending.js";
import { BackendAdapter } from "./adapter.js";
import { Application } from "./application.js";
import { Connection } from "./connection.js";
import { Engine } from "./engine.js";
import { Passage, type ListeningEngine } from "./forward.js";
import { HttpServers } from "./http.js";
import { MAIN } from "./namespaces.js";
import { checkOptions, checkServer, type RoomcastOptions } from "./options.js";
import { patternsOf } from "./pattern.js";
import { isDropped } from "./quiet.js";
import { Upstream } from "./upstream.js";

/** A listener for one of these events does not use its namespace. Any other listener gets clients, or events of `serverSideEmit`. */
const PASSIVE_EVENTS = new Set<unknown>(["new_namespace", "error", "disconnect", "newListener", "removeListener"]);
const CONNECT_EVENTS = new Set<unknown>(["connection", "connect"]);

export interface Roomcast {
  /**
   * Resolves after the nodes know all namespaces so far. They then route clients to this process, if it has started
   * (README.md, "Starting"). Rejects if the token allows none of the namespaces, or if a node is too old.
   */
  ready: () => Promise<void>;
}

export interface RoomcastBackend extends Roomcast {
  /** Resolves after the joins, leaves and broadcasts so far are committed, so that other services see them. */
  flush: () => Promise<void>;
  /** Like `socket.join`, but the client first receives the rooms' retained events after the offset `after`. */
  joinAfter: (socket: Socket, rooms: string | string[], after: unknown) => Promise<{ complete: boolean }>;
}

/** What `useRoomcast` returns. */
export interface RoomcastHandle extends RoomcastBackend {
  /** Starts a server that has no listening HTTP server, and resolves like `ready`. Add all middlewares first. */
  start: () => Promise<void>;
  /** With a namespace, such as `/chat`, it waits for no other namespace. */
  flush: RoomcastBackend["flush"] & ((namespace: string) => Promise<void>);
  /**
   * Makes a closing server wait for work that no listener returns as a promise. Returns the work's outcome. Use it also for a
   * listener's work that takes more than 30 seconds.
   */
  waitUntil: <T>(work: PromiseLike<T>) => Promise<T>;
}

/**
 * Lets the clients of a Socket.IO server connect to Roomcast, while its handlers run in this process.
 *
 * Closing the last attached HTTP server stops the process gracefully, and that server's callback waits for the stop. Until
 * `io.close()`, the process can still broadcast, and it gets clients again if the server listens again. Await `flush()` or
 * `io.close()` before `process.exit`. After `io.close()`, only `io.attach` restarts a server.
 *
 * If a client's node dies, the old socket gets its `disconnect` before the new socket gets its `connection`. New clients wait
 * for that, usually for two seconds. If the process's node fails, the other nodes keep its sockets for six seconds.
 */
export function useRoomcast(io: Server, options: RoomcastOptions): RoomcastHandle {
  checkServer(io);
  checkOptions(options);
  const { urls: nodes, ca } = checkNodesOptions(options), { token, onError, channel } = options;
  const upstream = options.clients === undefined ? undefined : new Upstream(options.clients, options, ca);
  if ((io.engine as unknown) instanceof Engine) throw new Error("useRoomcast: this server uses Roomcast already");
  void checkRuntime(options.adopt ?? false).then((messages) => { messages.forEach(warn); });
  const application = new Application(io, options), bridge = options.bridge ? new Emitter({ nodes, token, ca, onError, channel }) : undefined;
  // The nodes limit the time for a connect. This timer only removes a client that they never connect.
  io.connectTimeout(45_000);
  awaitAdaptersInClose(io);
  guardEmptyRooms(io.sockets);
  replaceEngine(application, upstream, bridge);
  serveMainOnUse(application);
  servePatterns(application, options.namespaces);
  replaceAdapter(application, bridge);
  const ready = () => application.uplink.ready(), start = () => application.start().then(ready);
  const waitUntil = <T>(work: PromiseLike<T>) => Promise.resolve(work).finally(application.declaredWork.start());
  const flush = (argument?: unknown) => application.uplink.committed(flushedNamespace(argument));
  return { start, ready, flush, joinAfter, waitUntil };
}

async function joinAfter(socket: Socket, rooms: string | string[], after: unknown): Promise<{ complete: boolean }> {
  const connection: unknown = socket.conn;
  if (!(connection instanceof Connection) || !connection.placedAt) throw new Error("joinAfter: the socket has not connected through Roomcast yet");
  return { complete: socket.connected && await connection.membership.joinAfter([rooms].flat(), after) };
}

/** A server that served its unused main namespace would admit another application's clients without their middlewares. */
function serveMainOnUse({ io, uplink: { namespaces } }: Application): void {
  const main = io.sockets;
  const listeners = main.eventNames().filter((name) => !PASSIVE_EVENTS.has(name)).flatMap((name) => main.listeners(name as "connection"));
  // An existing listener does not show whether it was prepended. The Admin UI's listener has the name of the event that it emits.
  const isAdminUi = (listener: unknown) => "_eventBuffer" in io && String(listener).includes("socket_connected");
  if (middlewaresOf(main).length || !listeners.every(isAdminUi)) namespaces.serve(MAIN);
  // `once` and `prependOnceListener` call these methods.
  for (const method of ["use", "on", "addListener", "prependListener"] as const) {
    const add = main[method].bind(main) as (...args: unknown[]) => unknown;
    Reflect.set(main, method, (...args: unknown[]) => {
      // Libraries such as the Admin UI observe every namespace with a prepended listener.
      const isObserver = method === "prependListener" && CONNECT_EVENTS.has(args[0]);
      if (!isObserver && !PASSIVE_EVENTS.has(args[0])) namespaces.serve(MAIN);
      return add(...args);
    });
  }
}

function servePatterns({ io, uplink: { namespaces } }: Application, declared: readonly string[] = []): void {
  const expressions = expressionsOf(io), of = io.of.bind(io);
  const serve = (name?: unknown) => {
    for (const pattern of patternsOf(name)) {
      if (pattern === "/*" && !declared.includes(pattern)) {
        warn(`roomcast: ${name instanceof RegExp ? `the expression ${String(name)}` : "a function"} in io.of claims every namespace, so this `
          + 'application can reject the clients of another one; give an expression a literal start or end, or confirm with `namespaces: ["/*"]`');
      }
      namespaces.serve(pattern);
    }
  };
  if (parentsOf(io).length > expressions.length) serve();
  expressions.forEach(serve);
  io.of = ((name: Parameters<typeof of>[0], listener: Parameters<typeof of>[1]) => {
    if (typeof name === "function" || name instanceof RegExp) serve(name);
    return of(name, listener);
  }) as typeof io.of;
}

function replaceAdapter(application: Application, bridge: Emitter | undefined): void {
  const { io } = application, before = [...namespacesOf(io).values()].map((nsp) => [nsp, nsp.adapter] as const);
  const own = class extends BackendAdapter {
    constructor(nsp: Namespace) {
      super(nsp, application);
    }
  };
  const adapter = bridge ? bridged(own, bridge, isDropped) : own;
  const warnOfAdapter = () => { warn("roomcast: `io.adapter` has no effect, because useRoomcast provides the adapter"); };
  if (!isBuiltIn(io.sockets.adapter)) warnOfAdapter();
  io.adapter(adapter);
  for (const [nsp, replaced] of before) {
    copyListeners(replaced, nsp.adapter);
    void replaced.close();
  }
  io.adapter = ((other?: unknown) => {
    if (other) warnOfAdapter();
    return other ? io : adapter;
  }) as typeof io.adapter;
}

function replaceEngine(application: Application, upstream: Upstream | undefined, bridge: Emitter | undefined): void {
  const { io } = application, bind = io.bind.bind(io), close = io.close.bind(io), passages: Passage[] = [];
  const httpServers = new HttpServers(application, () => {
    for (const passage of passages) passage.close();
    return flushBridge(bridge);
  });
  // An engine that listens itself would keep its clients in this process.
  io.bind = (engine) => {
    passages.push(new Passage(engine as ListeningEngine, upstream, io.httpServer));
    application.guards.add(guardsOf(engine as object));
    httpServers.add(io.httpServer);
    application.startup.watch(io.httpServer);
    application.reopen();
    return io;
  };
  const listening = io.engine as typeof io.engine | undefined;
  if (listening) {
    io.bind(listening);
    // Its listeners include Socket.IO's own. The clients that it has already must reconnect.
    copyListeners(listening, application.engine);
    Object.assign(io, { engine: application.engine });
    listening.close();
  } else bind(application.engine);
  io.close = async (callback) => {
    let failure: Error | undefined;
    await application.close(async () => {
      for (const passage of passages) passage.close();
      failure = await new Promise((resolve) => { void close(resolve); });
    });
    callback?.(failure);
  };
}

function copyListeners(from: EventEmitter, to: EventEmitter): void {
  for (const name of from.eventNames()) for (const listener of from.rawListeners(name)) to.on(name, listener as () => void);
}

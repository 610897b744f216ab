// Every use of a private API of Socket.IO, Engine.IO, grpc-js or the runtime, and the checks that those APIs still exist.
import { executionAsyncResource } from "node:async_hooks";
import { EventEmitter } from "node:events";
import type { IncomingMessage, ServerResponse } from "node:http";
import type { Socket as TcpSocket } from "node:net";
import { inspect, types } from "node:util";
import type { ChannelCredentials } from "@grpc/grpc-js";
import type { Namespace, Server, ServerOptions, Socket } from "socket.io";
import type { Adapter, BroadcastOptions } from "socket.io-adapter";
import { versionOf, type Library } from "./versions.js";

type Handler = (...args: unknown[]) => unknown;
type Run<Subject> = (subject: Subject, next: (error?: Error) => void) => void;
type WritePacket = Socket["client"]["_packet"];

/** The argument of `io.engine.use`. */
export type EngineMiddleware = (request: IncomingMessage, response: ServerResponse, next: (error?: unknown) => void) => unknown;

/** The parts of an Engine.IO socket that the adapter replaces. */
export interface EngineSocket {
  readyState: string;
  write: (data: unknown, options?: object) => unknown;
  close: (discard?: boolean) => void;
}

interface PrivateServer {
  opts: Partial<ServerOptions>;
  parentNsps: Map<unknown, Namespace & { children: Set<Namespace> }>;
  parentNamespacesFromRegExp: Map<RegExp, Namespace>;
  _corsMiddleware?: EngineMiddleware;
}
interface PrivateNamespace { _fns: Handler[]; run: Run<Socket>; emitReserved: Handler; _preConnectSockets?: Map<string, Socket> }
interface PrivateSocket {
  id: string;
  pid?: string;
  fns: unknown[];
  run: Run<unknown[]>;
  acks: Map<number, Handler>;
  notifyOutgoingListeners: (packet: object) => void;
}

const privateServer = (io: Server) => io as unknown as PrivateServer;
const privateNamespace = (nsp: Namespace) => nsp as unknown as PrivateNamespace;
const privateSocket = (socket: Socket) => socket as unknown as PrivateSocket;

// The checks

/** The package's two ways of serving clients need different members. */
export type Part = "useRoomcast" | "createAdapter";
/** The `typeof` of each member. */
type Members = Record<string, "function" | "object" | "number" | "string">;

const MEMBERS: Record<Part, Record<"Server" | "Namespace" | "Adapter" | "Socket" | "Client", Members>> = {
  useRoomcast: {
    Server: { opts: "object", _opts: "object", _nsps: "object", parentNsps: "object", parentNamespacesFromRegExp: "object" },
    Namespace: { run: "function", _fns: "object", emitReserved: "function", _ids: "number", _onServerSideEmit: "function" },
    Adapter: { _encode: "function", apply: "function" },
    Socket: { run: "function", fns: "object", _onerror: "function", _onclose: "function" },
    Client: { _packet: "function" },
  },
  createAdapter: {
    Server: { _opts: "object", _nsps: "object" },
    Namespace: { _ids: "number", _onServerSideEmit: "function" },
    Adapter: { _encode: "function" },
    Socket: { acks: "object", pid: "string", notifyOutgoingListeners: "function", _onclose: "function" },
    Client: {},
  },
};

/** Returns the function that throws unless a member is usable. `instance` identifies the copy of the library. */
function expecting(library: Library, instance: object): (isUsable: boolean, member: string) => void {
  return (isUsable, member) => {
    if (isUsable) return;
    const version = versionOf(library, instance) ?? "of an unknown version";
    throw new Error(`roomcast: ${library} ${version} lacks the private member \`${member}\`, or has changed it; `
      + `install an earlier ${library}, or a later @roomcast/backend`);
  };
}

function expectMembers(expect: ReturnType<typeof expecting>, owner: string, object: object, members: Members): void {
  for (const [name, type] of Object.entries(members)) expect(typeof Reflect.get(object, name) === type, `${owner}.${name}`);
}

/**
 * Throws if a server lacks a member. Socket.IO creates sockets asynchronously, so a missing member of a socket is an uncaught
 * exception instead. That happens in this turn of the event loop, before the server has a client.
 */
export function checkInternals(part: Part, nsp: Namespace, OwnAdapter: typeof Adapter): void {
  const io = nsp.server, members = MEMBERS[part], expect = expecting("socket.io", io), isBackend = part === "useRoomcast";
  expectMembers(expect, "Server", io, members.Server);
  expectMembers(expect, "Namespace", nsp, members.Namespace);
  expectMembers(expecting("socket.io-adapter", OwnAdapter.prototype), "Adapter", OwnAdapter.prototype, members.Adapter);
  // This server has no port. It is never closed, because that would undo the patches of `attachApp` in the whole process.
  const probe = new (classOf(io))({ adapter: OwnAdapter, connectionStateRecovery: {}, serveClient: false }).bind(new EventEmitter());
  if (isBackend) {
    expect(!io._opts.cors || typeof privateServer(io)._corsMiddleware === "function", "Server._corsMiddleware");
    expect(Reflect.get(probe.of(/probe/), "children") instanceof Set, "ParentNamespace.children");
    // Socket.IO 4.7 does not list the sockets that are in the middlewares.
    const listsEntering = /^4\.([89]|\d\d)/.test(versionOf("socket.io", io) ?? "");
    expect(!listsEntering || privateNamespace(nsp)._preConnectSockets instanceof Map, "Namespace._preConnectSockets");
  }

  const query = {}, request = withQuery({ headers: {}, connection: {} }, query), ignore = () => undefined;
  const connection = Object.assign(new EventEmitter(), { id: "probe", protocol: 4, readyState: "open", request, write: ignore, close: ignore });
  let socket: Socket | undefined;
  const middleware = (entering: Socket) => { socket = entering; };
  probe.use(middleware);
  if (isBackend) expect(middlewaresOf(probe.sockets).includes(middleware as Handler), "Namespace._fns");
  probe.engine.emit("connection", connection);
  connection.emit("data", "0");
  setImmediate(() => {
    connection.emit("close", "transport close");
    expect(socket !== undefined, "Client.ondata");
    if (!socket) return;
    expectMembers(expect, "Socket", socket, members.Socket);
    expectMembers(expect, "Client", socket.client, members.Client);
    if (!isBackend) return;
    expect(Reflect.set(socket, "id", "renamed") && socket.id === "renamed", "Socket.id");
    expect(socket.handshake.query === query, "request._query");
  });
}

/** The class `Server` of the application's copy of Socket.IO, without the application's subclass. */
function classOf(io: Server): typeof Server {
  return (definersOf(io, "bind").at(-1) as { constructor: typeof Server }).constructor;
}

/** The object and those of its prototypes that define a member. */
function definersOf(object: object | null, member: string): object[] {
  if (!object) return [];
  return [...Object.hasOwn(object, member) ? [object] : [], ...definersOf(Object.getPrototypeOf(object) as object | null, member)];
}

// Servers

export const optionsOf = (io: Server): Partial<ServerOptions> => io._opts;
export const namespacesOf = (io: Server): ReadonlyMap<string, Namespace> => io._nsps;
export const parentsOf = (io: Server): (Namespace & { children: Set<Namespace> })[] => [...privateServer(io).parentNsps.values()];
export const expressionsOf = (io: Server): RegExp[] => [...privateServer(io).parentNamespacesFromRegExp.keys()];
export const corsOf = (io: Server): EngineMiddleware | undefined => privateServer(io)._corsMiddleware;

export function replaceOptions(io: Server, options: Partial<ServerOptions>): void {
  privateServer(io).opts = options;
}

/** Makes `io.close()` end all sockets and wait for the adapters, as it does since Socket.IO 4.8. */
export function awaitAdaptersInClose(io: Server): void {
  if (types.isAsyncFunction(Reflect.get(classOf(io).prototype, "close"))) return;
  const close = io.close.bind(io);
  io.close = async (callback) => {
    await Promise.allSettled([...io._nsps.values()].map(async (nsp) => {
      for (const socket of nsp.sockets.values()) socket._onclose("server shutting down");
      await nsp.adapter.close();
    }));
    const failure = await new Promise<Error | undefined>((resolve) => { void close(resolve); });
    callback?.(failure);
  };
}

interface Operator { adapter?: { nsp?: { server?: object } }; to: (this: Operator, rooms: unknown) => unknown }
const operatorPrototypes = new WeakSet<Operator>(), roomFilters = new WeakMap<object, (rooms: unknown) => unknown>();

/**
 * Filters the argument of every `to` and `in` of a server. They all call one method of `BroadcastOperator`, whose instances are
 * created without a hook. So its prototype is patched, and behaves as before for other servers.
 */
export function filterRooms(nsp: Namespace, filter: (rooms: unknown) => unknown): void {
  const operator = nsp.except([]) as unknown as Operator, prototype = Object.getPrototypeOf(operator) as Operator, { to } = prototype;
  expecting("socket.io", nsp.server)("adapter" in operator, "BroadcastOperator.adapter");
  roomFilters.set(nsp.server, filter);
  if (operatorPrototypes.has(prototype)) return;
  operatorPrototypes.add(prototype);
  prototype.to = function (rooms) {
    const own = roomFilters.get(this.adapter?.nsp?.server ?? this);
    return to.call(this, own ? own(rooms) : rooms);
  };
}

// Namespaces

export const middlewaresOf = (nsp: Namespace): Handler[] => privateNamespace(nsp)._fns;
export const takeAckId = (nsp: Namespace): number => nsp._ids++;

export function setNextAckId(nsp: Namespace, id: number): void {
  nsp._ids = id;
}

export function emitFromServer(nsp: Namespace, args: unknown[]): void {
  nsp._onServerSideEmit(args as [string, ...unknown[]]);
}

/** Replaces the step in which a namespace runs its middlewares for a socket. */
export function interceptMiddlewares(nsp: Namespace, intercept: Run<Socket>): void {
  privateNamespace(nsp).run = intercept;
}

/** Runs that step with other middlewares. */
export function runMiddlewares(nsp: Namespace, middlewares: Handler[], socket: Socket, next: (error?: Error) => void): void {
  privateNamespace(Object.getPrototypeOf(nsp) as Namespace).run.call(Object.create(nsp, { _fns: { value: middlewares } }), socket, next);
}

/** `intercept` returns false for the events, such as `connection`, that the namespace should emit itself. */
export function interceptReservedEvents(nsp: Namespace, intercept: (name: string, args: unknown[]) => boolean): void {
  const inherited = privateNamespace(Object.getPrototypeOf(nsp) as Namespace);
  privateNamespace(nsp).emitReserved = (name, ...args) => intercept(name as string, args) || inherited.emitReserved.call(nsp, name, ...args);
}

// Sockets

export const privateIdOf = (socket: Socket): string | undefined => privateSocket(socket).pid;
export const hasMiddlewares = (socket: Socket): boolean => privateSocket(socket).fns.length > 0;
export const withQuery = <Request extends object>(request: Request, query: object): Request => Object.assign(request, { _query: query });

export function setSocketId(socket: Socket, id: string): void {
  const waiting = privateNamespace(socket.nsp)._preConnectSockets;
  if (waiting?.delete(socket.id)) waiting.set(id, socket);
  privateSocket(socket).id = id;
}

export function emitError(socket: Socket, error: Error): void {
  socket._onerror(error);
}

export function endSocket(socket: Socket): void {
  socket._onclose("transport close");
}

/** Does what Socket.IO's adapters do for each recipient of a broadcast. */
export function noteBroadcast(socket: Socket, packet: { id?: number | undefined }, ack: Handler | undefined): void {
  if (ack && packet.id !== undefined) privateSocket(socket).acks.set(packet.id, ack);
  privateSocket(socket).notifyOutgoingListeners(packet);
}

/** Wraps the step that runs the middlewares of `socket.use` for an event. */
export function wrapEventMiddlewares(socket: Socket, wrap: (run: Run<unknown[]>) => Run<unknown[]>): void {
  privateSocket(socket).run = wrap(privateSocket(socket).run.bind(socket));
}

/** Wraps the step that encodes and writes a packet. */
export function wrapPacketWrites({ client }: Socket, wrap: (write: WritePacket) => WritePacket): void {
  client._packet = wrap(client._packet.bind(client));
}

// Adapters

export function encodeFrames(adapter: Adapter, packet: object, options: object): unknown[] {
  return (adapter as unknown as { _encode: (packet: object, options: object) => unknown[] })._encode(packet, options);
}

/** Replaces the way in which the inherited methods select sockets. */
export function replaceSelection(adapter: Adapter, select: (options: BroadcastOptions) => Socket[]): void {
  Object.assign(adapter, { apply: (options: BroadcastOptions, each: (socket: Socket) => void) => { select(options).forEach(each); } });
}

/** Whether an adapter is `Adapter` or `SessionAwareAdapter`, from any copy of socket.io-adapter. A minifier changes their names. */
export function isBuiltIn(adapter: Adapter): boolean {
  const prototype = Object.getPrototypeOf(adapter) as object, [base, ...others] = definersOf(adapter, "serverSideEmit");
  return !others.length && (prototype === base || (Object.getPrototypeOf(prototype) === base && Object.hasOwn(prototype, "restoreSession")));
}

// Engine.IO

/** The parts of an engine that can reject a client. */
export interface EngineGuards {
  readonly middlewares: readonly EngineMiddleware[];
  readonly opts: Partial<ServerOptions>;
}

/** Throws if a guard could be overlooked. The result follows later calls of `engine.use`. */
export function guardsOf(engine: object): EngineGuards {
  const expect = expecting("engine.io", engine), members = engine as Partial<EngineGuards>;
  const guards = {
    get middlewares() {
      // An engine for another runtime may have no middlewares at all.
      expect(Array.isArray(members.middlewares) || !("use" in engine), "Server.middlewares");
      return members.middlewares ?? [];
    },
    get opts() {
      expect(typeof members.opts === "object", "Server.opts");
      return members.opts as Partial<ServerOptions>;
    },
  };
  // Reading the members checks them.
  Object.values(guards);
  return guards;
}

/** Engine.IO creates sockets only for real requests, so this checks each one. */
export function engineSocketOf({ conn, nsp }: Socket): EngineSocket {
  const expect = expecting("engine.io", nsp.server.engine);
  expectMembers(expect, "Socket", conn, { write: "function", close: "function", readyState: "string" });
  expect(Reflect.set(conn, "readyState", conn.readyState), "Socket.readyState");
  return conn;
}

// grpc-js

/** Calls `observe` for each subchannel. Only the credentials see its TCP sockets. */
export function observeConnections(
  credentials: ChannelCredentials, observe: () => { connecting: (socket: TcpSocket) => void; abandoned: () => void },
): void {
  expectMembers(expecting("@grpc/grpc-js", credentials), "ChannelCredentials", credentials, { _createSecureConnector: "function" });
  const create = credentials._createSecureConnector.bind(credentials);
  credentials._createSecureConnector = (...args) => {
    const connector = create(...args), connect = connector.connect.bind(connector), destroy = connector.destroy.bind(connector);
    const observer = observe();
    connector.connect = (socket) => {
      observer.connecting(socket);
      return connect(socket);
    };
    connector.destroy = () => {
      observer.abandoned();
      destroy();
    };
    return connector;
  };
}

// The runtime

/** Handlers rarely await a longer chain of functions, and each frame takes time. */
const FRAMES_MAX = 100;
const MARKER = "roomcast:quiet";
const INSPECTION = { depth: 0, customInspect: false, colors: false, maxStringLength: 0, maxArrayLength: 0 };

/** Awaits a value in a function that `isAwaitedByMarked` recognises. Its name is a string, so that a minifier keeps it. */
export const marked = { [MARKER]: async (result: unknown) => await result }[MARKER];

/** Only V8's asynchronous stack trace shows which functions await the current one. */
export function isAwaitedByMarked(): boolean {
  const { stackTraceLimit } = Error;
  Reflect.set(Error, "stackTraceLimit", FRAMES_MAX);
  const trace: { stack?: unknown } = new Error();
  Reflect.set(Error, "stackTraceLimit", stackTraceLimit);
  return String(trace.stack).includes(MARKER);
}

export function isInInterval(): boolean {
  return Boolean((executionAsyncResource() as { _repeat?: unknown })._repeat);
}

/** Reads a promise's state without `then`, which would mark its rejection as handled. */
export function isPending(promise: Promise<unknown>): boolean {
  return /^[^{]*\{\s*<pending>/.test(inspect(promise, INSPECTION));
}

/** Resolves to a message for each feature that the runtime lacks. The package works without them, with the named limits. */
export async function checkRuntime(adopts: boolean): Promise<string[]> {
  const { bun, deno, node } = process.versions, runtime = bun ? `Bun ${bun}` : deno ? `Deno ${deno}` : `Node.js ${node}`;
  const missing: string[] = [];
  if (!isPending(new Promise(() => undefined)) || isPending(Promise.resolve())) {
    missing.push("the state of promises in `util.inspect`, so a graceful stop waits only for `async` functions and `waitUntil`");
  }
  if (adopts) {
    const seesInterval = await new Promise((resolve) => {
      const timer = setInterval(() => {
        resolve(isInInterval());
        clearInterval(timer);
      }, 1).unref();
    });
    if (!seesInterval) missing.push("the private member `Timeout._repeat`, so `adopt` can drop the first emits of an interval");
    const seesCaller = await marked((async () => {
      await Promise.resolve();
      return isAwaitedByMarked();
    })());
    if (!seesCaller) missing.push("asynchronous stack traces, so `adopt` can repeat a `connection` handler's broadcast");
  }
  return missing.map((feature) => `roomcast: ${runtime} lacks ${feature}`);
}

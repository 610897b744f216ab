import { EventEmitter } from "node:events";
import type { Namespace, Server, Socket } from "socket.io";
import { Connection, dataOf, type Answer } from "./connection.js";
import { DataChanges } from "./data.js";
import type { Call, Link } from "./link.js";
import type { NodesOptions } from "./nodes.js";
import type { Admit__Output } from "./protocol/roomcast/v1/Admit.js";
import type { Connected__Output } from "./protocol/roomcast/v1/Connected.js";
import type { Disconnected__Output } from "./protocol/roomcast/v1/Disconnected.js";
import type { Event__Output } from "./protocol/roomcast/v1/Event.js";
import type { FetchSocketsResponse__Output } from "./protocol/roomcast/v1/FetchSocketsResponse.js";
import type { FromBackend } from "./protocol/roomcast/v1/FromBackend.js";
import type { RemoteSocket__Output } from "./protocol/roomcast/v1/RemoteSocket.js";
import type { Target } from "./protocol/roomcast/v1/Target.js";
import { quietly } from "./quiet.js";
import { middlewaresOf, runMiddlewares, type EngineMiddleware, type Guards } from "./request.js";
import { privateRoom, visible } from "./rooms.js";
import { findLost } from "./sweep.js";
import { Streams } from "./streams.js";

export interface RoomcastOptions extends NodesOptions {
  /** For operators: shown in the nodes' status, logs and metrics. It is to be the same after a restart. */
  name?: string | undefined;
  /**
   * What becomes of sockets whose process has ended. False: their clients reconnect at once, through the middlewares,
   * and resume. True: they stay connected and notice nothing; for applications that keep all that they know of a
   * socket in `socket.data`.
   */
  adopt?: boolean | undefined;
  /**
   * Where clients connect, `http://127.0.0.1:3000`: an HTTP server of the application passes what they send to it on.
   * For development, and where no balancer can.
   */
  clients?: string | undefined;
  /** Patterns of namespaces to serve beside those of `io.of`: `/game-*`. */
  namespaces?: readonly string[] | undefined;
}

/** How long what an adopted or closed socket's handlers emit is held back. */
const QUIET_MS = 1000;
const SWEEP_MS = 15_000;
/** How long a node may take to say whose a socket is. */
const DOUBT_MS = 15_000;
/** How long a process that ends waits for what its handlers still answer. */
const ANSWERS_MS = 3000;

/** What Socket.IO uses of an engine. */
class Engine extends EventEmitter {
  clientsCount = 0;
  readonly opts: NonNullable<Guards["opts"]> = {};
  readonly middlewares: EngineMiddleware[] = [];

  constructor(readonly close: () => void) {
    super();
  }

  use(middleware: EngineMiddleware): void {
    this.middlewares.push(middleware);
  }
}

/** What the adapter knows and hears. */
export interface Hearer {
  /** Notes the rooms of a socket of this process. */
  mirror: (socket: string, rooms: Iterable<string>) => void;
  /** Tells the other processes that a socket has ended. */
  tellOfEnd: (socket: string) => void;
  /** Another process of the application says something. */
  hears: (event: Event__Output, answer: ((answer: Answer) => void) | undefined) => void;
}

/** A Socket.IO server whose clients' sockets are Roomcast's. */
export class Application {
  readonly engine = new Engine(() => { void this.streams.close(); });
  /** The engines that would have served the clients. Their guards still run for each handshake. */
  readonly replacedEngines = new Set<Guards>();
  /** By Roomcast's id: those that are served here. */
  readonly connections = new Map<string, Connection>();
  /** By the same id: those whose middlewares run, or that are accepted and not there yet. */
  readonly entering = new Map<string, Connection>();
  readonly adapters = new Map<string, Hearer>();
  private readonly sweeping: NodeJS.Timeout;
  private readonly doubted = new Set<Connection>();
  private readonly accepted = new Map<string, Connection>();
  readonly streams: Streams;
  private readonly recovers: boolean;

  constructor(private readonly io: Server, private readonly options: RoomcastOptions) {
    // The nodes recover sessions. Socket.IO's own recovery would send `socket.emit` to the room named after the socket.
    const { connectionStateRecovery, ...opts } = io._opts;
    this.recovers = Boolean(connectionStateRecovery);
    Object.assign(io, { opts });
    const hear = (link: Link, call: Call) => { this.heard(link, call); };
    this.streams = new Streams(options, options.name ?? "socket.io", hear, (link) => { this.doubt(link); });
    for (const pattern of options.namespaces ?? []) this.streams.serve(pattern);
    this.sweeping = setInterval(() => { void this.sweep(); }, SWEEP_MS).unref();
  }

  ready(): Promise<void> {
    return this.streams.ready();
  }

  private async sweep(): Promise<void> {
    const byNamespace = new Map<string, Connection[]>();
    for (const connection of this.connections.values()) {
      const others = byNamespace.get(connection.namespace);
      if (others) others.push(connection);
      else byNamespace.set(connection.namespace, [connection]);
    }
    for (const [namespace, connections] of byNamespace) {
      // Without an answer the next sweep finds them.
      const lost = await findLost(connections, (target) => this.sockets(namespace, target)).catch(() => []);
      for (const connection of lost) if (this.connections.get(connection.sid) === connection) this.end(connection.sid);
    }
  }

  /** While a stream was away, its sockets may have gone to another process: those are told again that are ours. */
  private doubt(link: Link): void {
    const mine = [...this.connections.values()].filter((connection) => connection.link === link);
    if (!mine.length) return;
    for (const connection of mine) this.doubted.add(connection);
    setTimeout(() => {
      for (const connection of mine) {
        if (!this.doubted.delete(connection) || this.connections.get(connection.sid) !== connection) continue;
        quietly("everything", QUIET_MS, () => this.end(connection.sid, "transport close"));
      }
    }, DOUBT_MS).unref();
  }

  /** The sockets go to another process, or wait for the next one. Their handlers' farewells would be untrue. */
  async close(closeServer: () => Promise<void>): Promise<void> {
    const answers = [...this.connections.values()].map((connection) => connection.answered(ANSWERS_MS));
    clearInterval(this.sweeping);
    const left = this.streams.close(Promise.all(answers));
    await quietly("everything", QUIET_MS, closeServer);
    await left;
    for (const connection of [...this.entering.values()]) connection.gone("transport close");
  }

  /** The sockets of the whole cluster that are meant, as a node has them that has applied all that we have done. */
  async *sockets(namespace: string, target: Target): AsyncGenerator<RemoteSocket__Output> {
    for (let after: string | undefined = ""; after !== undefined;) {
      const node = await this.streams.of(namespace).reader();
      const request = { namespace, target, after };
      const page = await new Promise<FetchSocketsResponse__Output>((resolve, reject) => {
        node.api.FetchSockets(request, node.metadata, (error, response) => {
          if (response) resolve(response);
          else reject(error ?? new Error("roomcast: no answer"));
        });
      });
      yield* page.sockets;
      after = page.next || undefined;
    }
  }

  private heard(link: Link, call: Call): void {
    const { admit, connected, event, disconnected, expired, backendEvent } = call.asked;
    const done = (outcome: NonNullable<FromBackend["done"]> = {}) => { call.reply({ done: { call: call.number, ...outcome } }); };
    if (admit) this.admit(link, call, admit);
    else if (connected) this.connected(link, call.number, connected, done);
    else if (event?.event) {
      const connection = this.connections.get(event.socket);
      if (this.streams.isClosing) done({ unread: {} });
      else if (!connection || connection.ending) done();
      else connection.event(call, event.event, event.wantsAnswer);
    } else if (disconnected) {
      this.disconnected(disconnected);
      setImmediate(done);
    } else if (backendEvent?.event) {
      const { namespace, event: told, wantsAnswer } = backendEvent;
      this.adapters.get(namespace)?.hears(told, wantsAnswer ? (answer) => { done({ answer }); } : undefined);
      if (!wantsAnswer) done();
    } else {
      if (expired) this.expired(expired.namespace, expired.socket);
      done();
    }
  }

  private open(link: Link, namespace: string, sid: string, handshake: Admit__Output["handshake"]): Connection {
    const connection = new Connection(link, namespace, sid, handshake);
    this.engine.clientsCount++;
    connection.once("close", () => { this.engine.clientsCount--; });
    return connection;
  }

  /** Runs the application's middlewares about a client. */
  private begin(connection: Connection, auth: string): void {
    const middlewares = middlewaresOf([...this.replacedEngines, this.engine, { opts: this.io._opts }]);
    runMiddlewares(middlewares, connection.request).then(() => {
      this.engine.emit("connection", connection);
      connection.begin(auth);
    }, (wrong: unknown) => {
      connection.decide?.({ message: wrong instanceof Error ? wrong.message : "refused", about: "" });
    });
  }

  private admit(link: Link, { number: call, reply }: Call, asked: Admit__Output): void {
    if (this.streams.isClosing) {
      reply({ admission: { call, unread: {} } });
      return;
    }
    const connection = this.open(link, asked.namespace, asked.socket, asked.handshake);
    connection.decide = (decision) => {
      connection.decide = undefined;
      if ("data" in decision) {
        this.accepted.set(asked.socket, connection);
        connection.once("close", () => {
          if (this.accepted.get(asked.socket) === connection) this.accepted.delete(asked.socket);
        });
        // As the application has it for itself: without, its clients get no offsets.
        const recovery = this.recovers ? "ALWAYS" : "OFF";
        reply({ admission: { call, accept: { data: decision.data, recovery } } });
      } else {
        reply({ admission: { call, reject: { message: decision.message, data: decision.about } } });
        setImmediate(() => { connection.gone("transport close"); });
      }
    };
    this.begin(connection, asked.auth);
  }

  private connected(link: Link, call: number, asked: Connected__Output, done: (outcome?: object) => void): void {
    if (this.streams.isClosing) {
      done({ unread: {} });
      return;
    }
    const sid = asked.socket?.id ?? "";
    const earlier = this.connections.get(sid);
    const admitted = this.accepted.get(asked.admitted);
    if (earlier && !earlier.ending && asked.known && !admitted) {
      // It is ours: only our stream was away.
      earlier.connection = Math.max(earlier.connection, asked.connection);
      this.doubted.delete(earlier);
      done();
      return;
    }
    if (!admitted && asked.known && !this.options.adopt) {
      done({ reconnect: {} });
      return;
    }
    // It came back before anybody knew that it had gone.
    earlier?.gone("transport close");
    const connection = admitted ?? this.open(link, asked.namespace, sid, asked.handshake);
    this.accepted.delete(asked.admitted);
    this.connections.set(sid, connection);
    connection.sid = sid;
    connection.connection = asked.connection;
    const dismiss = (outcome: object) => {
      if (this.connections.get(sid) === connection) this.connections.delete(sid);
      done(outcome);
      setImmediate(() => { connection.gone("transport close"); });
    };
    const enter = () => {
      if (asked.socket?.rooms.includes(privateRoom(sid))) {
        this.enter(connection, asked, done);
        return;
      }
      void connection.joinPrivateRoom(call, !asked.recovered && !asked.known).then((hasJoined) => {
        if (this.streams.isClosing) dismiss({ unread: {} });
        else if (hasJoined && connection.readyState === "open") this.enter(connection, asked, done);
        else dismiss({ reconnect: {} });
      });
    };
    if (admitted) {
      enter();
      return;
    }
    // Another process has admitted it, or it is taken over: our middlewares have not seen it yet.
    connection.decide = (decision) => {
      connection.decide = undefined;
      if ("data" in decision) enter();
      else dismiss({ reconnect: {} });
    };
    this.begin(connection, asked.auth);
  }

  /** Lets a socket in that has passed the middlewares, as `connection` tells the application. */
  private enter(connection: Connection, asked: Connected__Output, done: () => void): void {
    const { socket, pass } = connection;
    if (!socket || !pass) return;
    const data = asked.socket?.data ?? "";
    fileUnder(socket, connection.sid);
    Object.assign(socket, { recovered: asked.recovered || asked.known });
    if (socket.recovered && data) connection.changes?.restore(data);
    this.entering.delete(connection.sid);
    const adapter = socket.nsp.adapter as unknown as Hearer;
    this.adapters.set(asked.namespace, adapter);
    adapter.mirror(connection.sid, [...visible(asked.socket?.rooms ?? []), ...connection.early]);
    connection.place(data);
    if (asked.known) quietly("events", QUIET_MS, pass);
    else pass();
    setImmediate(() => {
      connection.keep();
      done();
    });
  }

  private disconnected({ socket, reason, connection: told }: Disconnected__Output): void {
    if (told >= (this.connections.get(socket)?.connection ?? 0)) this.end(socket, reason);
  }

  /** The node of a socket has died, and its client did not come back. One process is told, perhaps another one's. */
  private expired(namespace: string, socket: string): void {
    if (!this.end(socket)) this.adapters.get(namespace)?.tellOfEnd(socket);
  }

  /** Ends a socket that is served here. */
  end(socket: string, reason = "ping timeout"): boolean {
    const connection = this.connections.get(socket);
    if (!connection) return false;
    this.connections.delete(socket);
    connection.gone(reason);
    return true;
  }

  /** Runs before the application's middlewares of a namespace. */
  async gate(socket: Socket, middlewares: readonly Middleware[], next: (error?: Error) => void): Promise<void> {
    const connection = socket.conn as unknown as Connection;
    connection.socket = socket;
    fileUnder(socket, connection.sid);
    this.entering.set(connection.sid, connection);
    connection.once("close", () => {
      if (this.entering.get(connection.sid) === connection) this.entering.delete(connection.sid);
    });
    connection.changes = this.recovers || this.options.adopt ? new DataChanges(socket) : undefined;
    for (const middleware of middlewares.slice()) {
      const error = await new Promise<Error | undefined>((resolve) => { middleware(socket, resolve); });
      if (error) {
        next(error);
        return;
      }
    }
    connection.changes?.finish();
    if (connection.readyState !== "open") {
      next();
      return;
    }
    connection.pass = next;
    connection.once("close", () => { if (!connection.isPlaced) next(); }); // Socket.IO clears it away.
    connection.decide?.({ data: dataOf(socket) ?? "" });
  }
}

export type Middleware = Parameters<Namespace["use"]>[0];

/** Gives a socket Roomcast's id. Socket.IO makes one up, and files the socket under it until it is connected. */
function fileUnder(socket: Socket, id: string): void {
  if (socket.id === id) return;
  const waiting = (socket.nsp as unknown as { _preConnectSockets?: Map<string, Socket> })._preConnectSockets;
  if (waiting?.delete(socket.id)) waiting.set(id, socket);
  (socket as { id: string }).id = id;
}

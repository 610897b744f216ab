import { setTimeout as sleep } from "node:timers/promises";
import type { Namespace, Socket } from "socket.io";
import { Adapter } from "socket.io-adapter";
import { RoomcastError } from "../errors.js";
import { interceptMiddlewares, runMiddlewares, setSocketId, wrapPacketWrites } from "../internals.js";
import { warn } from "../nodes.js";
import type { Admit__Output } from "../protocol/roomcast/v1/Admit.js";
import type { Connected__Output as Connected } from "../protocol/roomcast/v1/Connected.js";
import type { Done } from "../protocol/roomcast/v1/Done.js";
import type { Handshake__Output } from "../protocol/roomcast/v1/Handshake.js";
import { PRIVATE_PREFIX, privateRoom } from "../rooms.js";
import { CONNECT, encode, EVENT } from "../text.js";
import { Connection, RETRY, type Decision } from "./connection.js";
import type { Connections } from "./connections.js";
import { DataChanges, dataOf } from "./data.js";
import { watchConnectionHandlers, watchedMiddlewares } from "./connecting.js";
import type { Engine } from "./engine.js";
import type { Guards } from "./guards.js";
import { identityOf, type Identify } from "./identity.js";
import type { Call } from "./link.js";
import { MAIN } from "./namespaces.js";
import type { Phase } from "./phase.js";
import type { Processes } from "./processes.js";
import { connectQuietly, disconnectQuietly, isDropped } from "./quiet.js";
import { requestOf } from "./request.js";
import type { Uplink } from "./uplink.js";

/** The numbers of `Admission.Recovery`. */
const RECOVERY = { OFF: 2, ALWAYS: 3 } as const;
/** A connect that ends after this long in the middlewares is reported. The node does not say whether the client has left. */
const SLOW_MS = 10_000;
/** How long and how often the middlewares are repeated for a connected socket. Its events wait on the node meanwhile. */
const READMIT_MS = { max: 10_000, pause: 500 };

/** A socket of a process that has died. */
interface Orphan {
  connected: Connected;
  /** Set once this process has started to take the socket over. Resolves to whether its middlewares agree. */
  adoption?: Promise<boolean>;
}

/** What decides about a client, besides the middlewares of its namespace. */
export interface Entrance {
  readonly guards: Guards;
  readonly engine: Engine;
  readonly identify: Identify | undefined;
  /** Whether the server has `connectionStateRecovery`. */
  readonly recovers: boolean;
  /** Returns the server's `path`. */
  readonly path: () => string;
}

/** Takes a client through the middlewares to the `connection` handlers. */
export class Admissions {
  /** Without `adopt`, an orphan's client reconnects. The socket is taken over only if events are waiting. */
  readonly orphans = new Map<string, Orphan>();
  /** The clients in the middlewares, by `Admit.id`. */
  private readonly undecided = new Map<number, Connection>();
  private readonly accepted = new Map<string, Connection>();

  constructor(
    private readonly uplink: Uplink, private readonly connections: Connections, private readonly processes: Processes,
    private readonly phase: Phase, private readonly entrance: Entrance,
  ) {}

  /** Makes a namespace wait, after its middlewares, until the node has connected the socket. */
  guard(nsp: Namespace): void {
    interceptMiddlewares(nsp, (socket, next) => {
      const connection: unknown = socket.conn;
      if (!(connection instanceof Connection)) return;
      this.prepare(connection, socket);
      runMiddlewares(nsp, watchedMiddlewares(nsp, connection), socket, (error) => {
        connection.changes?.finish();
        const reject = () => {
          this.forget(connection);
          // Socket.IO cleans up by ID, and an earlier connection of the session may still be there.
          if (nsp.sockets.has(socket.id)) rename(socket, connection.id);
          next(error);
        };
        if (error || connection.readyState !== "open") {
          reject();
          return;
        }
        const identity = identityOf(socket, this.entrance.identify);
        if (identity instanceof RoomcastError) {
          this.uplink.report(identity);
          connection.closed("transport close");
          reject();
        } else {
          connection.pass = next;
          connection.once("close", () => { if (!connection.placedAt) reject(); });
          connection.decide?.({ data: dataOf(socket) ?? "", identity });
        }
      });
    });
    watchConnectionHandlers(nsp);
  }

  private prepare(connection: Connection, socket: Socket): void {
    connection.socket = socket;
    rename(socket, connection.sid);
    this.connections.entering.set(connection.sid, connection);
    connection.handlers.watch(socket, (event) => {
      const message = `a client's event ${JSON.stringify(event)} is not handled: the server closed its socket during its middlewares`;
      if (this.phase.isClosing || connection.isReleased) this.uplink.report(new RoomcastError("closed", message));
    });
    if (this.entrance.recovers || this.orphans.has(connection.sid)) connection.changes = new DataChanges(socket);
    if (!this.entrance.recovers) return;
    socket.once("disconnect", () => socket.offAnyOutgoing());
    // With recovery, an event for a socket whose connection has closed is kept for its session.
    wrapPacketWrites(socket, (write) => (packet, options) => {
      const { type, id, data } = packet as { type: number; id?: number; data: unknown[] };
      const isKept = connection.isRecoverable && connection.placedAt && type === EVENT && id === undefined && !options?.volatile;
      if (connection.readyState === "open") write(packet, options);
      else if (isKept && !isDropped(true, connection.sid)) connection.publish(encode(data), false);
    });
  }

  private forget(connection: Connection): void {
    for (const map of [this.connections.entering, this.accepted]) if (map.get(connection.sid) === connection) map.delete(connection.sid);
  }

  private create(namespace: string, sid: string, handshake: Handshake__Output | null, isWebSocket: boolean): Connection {
    const connection = new Connection(this.connections, namespace, sid, requestOf(handshake, this.entrance.path(), isWebSocket));
    connection.isRecoverable = this.entrance.recovers;
    return connection.once("close", () => { this.forget(connection); });
  }

  /** The pattern `/*` also brings clients of the main namespace. They retry, because their application may only be restarting. */
  private checkServed({ namespace }: Connection): Decision | undefined {
    if (namespace !== MAIN || this.uplink.namespaces.hasMain) return undefined;
    warn('roomcast: a client of the namespace "/" must retry, because this application does not use "/"; to serve it, set `namespaces: ["/"]`');
    return RETRY;
  }

  /** Runs the guards of the engine and the middlewares of the namespace. */
  private async decide(connection: Connection, auth: string): Promise<Decision> {
    const { guards, engine } = this.entrance, objection = this.checkServed(connection) ?? await guards.check(connection.request);
    if (connection.readyState !== "open") return RETRY;
    const decision = objection ?? await new Promise<Decision>((resolve) => {
      connection.decide = resolve;
      connection.once("close", () => { resolve(RETRY); });
      engine.add(connection);
      connection.receive(CONNECT, auth);
    });
    connection.decide = undefined;
    if (!("data" in decision)) setImmediate(() => { connection.closed("transport close"); });
    return decision;
  }

  admit({ number: call, reply }: Call, { namespace, socket, handshake, websocket, auth, id }: Admit__Output): void {
    const { uplink, connections, entrance: { recovers } } = this;
    const start = async (): Promise<void> => {
      const connection = this.create(namespace, socket, handshake, websocket);
      this.undecided.set(id, connection);
      const decision = await this.decide(connection, auth);
      this.undecided.delete(id);
      if (this.phase.isHandingOver) {
        connection.closed("transport close");
        reply({ admission: { call, unread: {} } });
      } else if ("data" in decision) {
        this.accepted.get(socket)?.closed("transport close");
        this.accepted.set(socket, connection);
        const accept = { ...decision, recovery: recovers ? RECOVERY.ALWAYS : RECOVERY.OFF, roomPrefix: PRIVATE_PREFIX };
        // The client must not receive what was broadcast before it connected.
        uplink.operations.afterCommit(namespace, () => { reply({ admission: { call, accept } }); });
      } else if ("message" in decision) reply({ admission: { call, reject: { message: decision.message, data: decision.about } } });
      else reply({ admission: { call } });
    };
    const startUnlessClosing = () => {
      if (this.phase.isHandingOver) reply({ admission: { call, unread: {} } });
      else void start();
    };
    if (connections.get(socket)) startUnlessClosing();
    else uplink.routes.whenCertain(startUnlessClosing);
  }

  /** Ends an admission for which its node no longer waits. */
  abandon(id: number): void {
    const connection = this.undecided.get(id);
    if (!connection) return;
    connection.closed("transport close");
    const ms = Date.now() - connection.createdAt;
    const message = `a connect ended after ${String(ms)} ms in the middlewares; the nodes wait at most backend_call_timeout`;
    if (ms >= SLOW_MS) this.uplink.report(new RoomcastError("timeout", message));
  }

  /** Handles a socket that a node has bound to this process, and returns the call's outcome. */
  async connected(call: Call, connected: Connected): Promise<Done> {
    const { connections } = this, { known, channel, connection: generation } = connected;
    const sid = connected.socket?.id ?? "";
    if (connected.recovered && !known && !connections.hasEnded(sid, generation - 1)) {
      await this.processes.predecessorEnded(connected.namespace, sid, generation);
    } else if (!known && !connected.recovered && connections.get(connected.admitted)) {
      // The admission did not wait for a node in doubt, because it expected the session to resume.
      await new Promise<void>((resolve) => { this.uplink.routes.whenCertain(resolve); });
    }
    if (!known && connections.handlersRunning) await connections.handlersRunning;
    const earlier = connections.get(sid);
    // The session has resumed here already. The last events of its previous connection go to the new one.
    if (earlier && generation < earlier.generation) return {};
    if (earlier && earlier.channel?.id === channel?.report?.channel) {
      earlier.generation = generation;
      earlier.bind(channel);
      connections.confirm(earlier);
      return {};
    }
    // The phase can change during each wait.
    const isHandingOver = () => this.phase.isHandingOver;
    if (isHandingOver()) return { unread: {} };
    const orphan = this.orphans.get(sid);
    if (orphan?.adoption && known) return await this.adopt(sid) ? this.connected(call, connected) : { reconnect: {} };
    const isAddressable = connected.socket?.rooms.includes(privateRoom(sid)) === true || await this.joinPrivateRoom(call, connected, sid);
    if (!isAddressable) return { reconnect: {} };
    const admitted = this.accepted.get(connected.admitted);
    this.accepted.delete(connected.admitted);
    if (admitted || !known) {
      this.orphans.delete(sid);
      return await this.enter(admitted, connected) ? {} : { reconnect: {} };
    }
    if (earlier) disconnectQuietly(() => { connections.remove(earlier, "transport close"); });
    this.orphans.set(sid, { connected });
    if (this.phase.adopts && await this.adopt(sid)) return {};
    return isHandingOver() ? { unread: {} } : { reconnect: {} };
  }

  /** Puts a socket into its private room, if its admission has not. Resolves to false if that fails. */
  private async joinPrivateRoom({ number: call }: Call, { namespace, recovered, known }: Connected, sid: string): Promise<boolean> {
    const { uplink } = this, rooms = [privateRoom(sid)];
    if (recovered || known) return Boolean((await uplink.operations.request({ call, join: { rooms } }, "once")).done);
    // The application has not seen the ID of a new socket yet, so the room with that name has no other member.
    uplink.operations.submit({ namespace, socketsJoin: { target: { rooms: [sid] }, rooms } }, "ordered", ({ error }) => {
      if (error) this.connections.get(sid)?.close();
    });
    return true;
  }

  /** Takes an orphan over. `event` is reported as lost if the middlewares reject the socket. */
  async adopt(sid: string, event?: string): Promise<boolean> {
    const orphan = this.orphans.get(sid);
    const isAdopted = orphan !== undefined && await (orphan.adoption ??= this.enter(undefined, orphan.connected));
    if (isAdopted) this.orphans.delete(sid);
    else if (orphan && event !== undefined && !this.connections.get(sid) && !this.phase.isHandingOver) {
      const message = `a client's event ${JSON.stringify(event)} is not handled: the middlewares did not admit its socket after its process had ended`;
      this.uplink.report(new RoomcastError("forbidden", message));
    }
    return isAdopted;
  }

  /** Runs the middlewares for a socket that is connected already. Returns nothing unless they admit it. */
  private async readmit(connected: Connected): Promise<Connection | undefined> {
    const { namespace, handshake, channel, auth } = connected, sid = connected.socket?.id ?? "", deadline = Date.now() + READMIT_MS.max;
    do {
      const connection = this.create(namespace, sid, handshake, channel?.report?.websocket === true), decision = await this.decide(connection, auth);
      if ("message" in decision) return undefined;
      if ("data" in decision) {
        if (decision.identity === undefined || decision.identity === connected.socket?.identity) return connection;
        // The credentials name another user by now, who must not get this session.
        connection.closed("transport close");
        return undefined;
      }
      await sleep(READMIT_MS.pause);
    } while (Date.now() < deadline && this.orphans.get(sid)?.connected === connected && !this.phase.isHandingOver);
    return undefined;
  }

  /** Runs the `connection` handlers, and first the middlewares unless the socket was admitted here. */
  private async enter(admitted: Connection | undefined, connected: Connected): Promise<boolean> {
    const { connections, entrance: { recovers }, phase: { adopts } } = this, { known, channel } = connected;
    const { id: sid = "", data = "", rooms = [] } = connected.socket ?? {};
    const connection = admitted ?? await this.readmit(connected);
    if (!connection) return false;
    const { socket, pass } = connection, earlier = connections.get(sid);
    const isOutdated = earlier && earlier.generation > connected.connection;
    if (!socket || !pass || connection.readyState !== "open" || isOutdated) {
      connection.closed("transport close");
      return false;
    }
    this.forget(connection);
    // The client has returned before its node noticed that it had left.
    connections.end(earlier, "transport close");
    rename(socket, sid);
    [connection.sid, connection.generation, connection.isAdopted] = [sid, connected.connection, known];
    connections.add(connection);
    connection.bind(channel);
    Object.assign(socket, { recovered: connected.recovered || (known && (recovers || adopts)) });
    if ((connected.recovered || known) && data) connection.changes?.restore(data);
    const start = () => {
      connection.place(rooms, data);
      pass();
    };
    if (known) connectQuietly(adopts ? sid : undefined, start);
    else start();
    return true;
  }
}

/** Gives a socket another ID. Socket.IO has made one up, and lists the socket under it. */
function rename(socket: Socket, id: string): void {
  if (socket.id === id) return;
  if (!socket.nsp.sockets.has(socket.id)) Adapter.prototype.delAll.call(socket.nsp.adapter, socket.id);
  setSocketId(socket, id);
}

import type { Server } from "socket.io";
import { RoomcastError } from "../errors.js";
import { optionsOf, replaceOptions } from "../internals.js";
import { warn } from "../nodes.js";
import type { Disconnected__Output } from "../protocol/roomcast/v1/Disconnected.js";
import type { SocketEvent__Output } from "../protocol/roomcast/v1/SocketEvent.js";
import { Admissions } from "./admissions.js";
import type { Connection } from "./connection.js";
import { Connections } from "./connections.js";
import { Engine } from "./engine.js";
import { Guards } from "./guards.js";
import { Activity } from "./handlers.js";
import { Handshakes } from "./handshakes.js";
import type { Call, Link } from "./link.js";
import { warnOfLimits, type RoomcastOptions } from "./options.js";
import { ENDED, Processes } from "./processes.js";
import { handleConnected } from "./setup.js";
import { endReleased, shutDown, SHUTTING_DOWN } from "./shutdown.js";
import { Startup } from "./startup.js";
import { Uplink } from "./uplink.js";

const SWEEP_MS = 15_000;
/** How long after an adoption an event waits for its listener, and how often it checks. */
const LISTENER_MS = { max: 3000, step: 10 };

/** A Socket.IO server whose clients are connected to Roomcast. */
export class Application {
  readonly engine = new Engine(() => { if (!this.closing || this.isPausing) void this.close(() => Promise.resolve()); });
  readonly guards: Guards;
  readonly uplink: Uplink;
  readonly connections = new Connections(this);
  readonly admissions = new Admissions(this);
  readonly processes = new Processes(this);
  readonly handshakes = new Handshakes(this);
  startup: Startup;
  readonly recovers: boolean;
  readonly adopts: boolean;
  /** The unfinished listeners of all sockets, including sockets that have ended. */
  readonly listeners = new Activity("listeners");
  /** The work of `waitUntil`. */
  readonly declaredWork = new Activity("declared");
  /** The reads from the cluster that are in progress. */
  readonly reads = new Set<Promise<unknown>>();
  /** Whether the sockets that remain go to another process. */
  hasStopped = false;
  /** Pending from the start of a close until this process has left the cluster. */
  stopped = Promise.resolve();
  /** Whether the close in progress belongs to `pause`. */
  isPausing = false;
  private isReopening = false;
  /** The connections that were active in this turn of the event loop. */
  private readonly touched = new Set<Connection>();
  /** The streams with calls from before the start. At protocol level 1, nodes cannot hold clients back. */
  private readonly calledEarly = new Set<Link>();
  private sweeping: NodeJS.Timeout | undefined;
  private closing: Promise<void> | undefined;

  constructor(readonly io: Server, readonly options: RoomcastOptions) {
    // The nodes recover sessions. Socket.IO's own recovery would send `socket.emit` to the room named after the socket.
    const { connectionStateRecovery, ...opts } = optionsOf(io);
    [this.recovers, this.adopts] = [Boolean(connectionStateRecovery), options.adopt ?? false];
    this.startup = this.createStartup();
    this.uplink = new Uplink(options, {
      called: (call) => { this.called(call); },
      reported: (report) => this.connections.get(report.socket)?.update(report),
      welcomed: (link) => {
        warnOfLimits(this.uplink, connectionStateRecovery?.maxDisconnectionDuration, this.guards.bytesMax);
        this.sweeping ??= setInterval(() => { void this.connections.sweep(); }, SWEEP_MS).unref();
        this.connections.doubt(link);
      },
      abandoned: (id) => { this.admissions.abandon(id); },
      routeDied: (route) => this.routeDied(route),
      beforeWrite: () => { this.finishTurn(); },
    });
    replaceOptions(io, opts);
    this.guards = new Guards(io, this.engine, this.uplink.report);
    for (const pattern of options.namespaces ?? []) this.uplink.namespaces.serve(pattern);
    this.startup.expect();
  }

  private createStartup(): Startup {
    return new Startup(() => {
      this.uplink.namespaces.start();
      // A node repeats unread calls after their stream has ended.
      for (const link of this.calledEarly) link.redial();
      this.calledEarly.clear();
      // The application may add its handlers in the same turn.
      setImmediate(() => { if (this.uplink.namespaces.isEmpty) this.warnOfMain(); });
    });
  }

  async start(): Promise<void> {
    // A server that was attached again has its new `startup` only after the close.
    if (this.closing) await this.closing;
    this.startup.start();
  }

  /** Warns of a server that may expect clients in the main namespace, which it does not serve. */
  warnOfMain(): void {
    const { namespaces } = this.uplink;
    if (!this.startup.hasStarted || this.options.namespaces || namespaces.hasMain || namespaces.forbidden.size) return;
    warn('roomcast: this application does not serve "/", because it has no middleware or `connection` handler there; '
      + 'set `namespaces: ["/"]` to admit every client there, or `namespaces: []` if "/" belongs to another application');
  }

  get isClosing(): boolean {
    return this.closing !== undefined;
  }

  /** Whether a stream's calls are returned unread, so that another process gets them. */
  isHandingOver(link: Link): boolean {
    if (!this.startup.hasStarted) return true;
    return this.isClosing && (this.hasStopped || this.adopts || link.welcome?.level === 1);
  }

  close(closeServer: () => Promise<void>): Promise<void> {
    this.isReopening = this.isPausing = false;
    if (this.closing) return this.closing.then(closeServer);
    this.startup.finish();
    let closed: Promise<void> | undefined;
    this.stopped = shutDown(this, () => { closed = closeServer(); }, this.options.gracePeriodMs);
    return this.closing = this.stopped.then(() => closed).finally(() => {
      clearInterval(this.sweeping);
      this.sweeping = undefined;
    });
  }

  /** Stops like `close`, and then returns to the state before `listen()`: the server has no clients, but can still broadcast. */
  pause(closeServer: () => Promise<void>): Promise<void> {
    if (this.closing) return this.stopped;
    const closing = this.close(closeServer);
    this.isPausing = true;
    return this.stopped = closing.then(async () => {
      if (!this.isPausing) return this.uplink.close();
      [this.closing, this.hasStopped, this.isPausing] = [undefined, false, false];
      this.startup = this.createStartup();
      this.uplink.reopen({ isBackground: true });
    });
  }

  /** Serves clients again after `close`. */
  reopen(): void {
    const { closing } = this;
    this.isReopening = true;
    void closing?.then(() => {
      if (this.closing !== closing || !this.isReopening) return;
      [this.closing, this.hasStopped] = [undefined, false];
      this.startup = this.createStartup();
      this.uplink.reopen({ isBackground: false });
      this.startup.expect();
      this.startup.watch(this.io.httpServer);
    });
  }

  touch(connection: Connection): void {
    this.touched.add(connection);
    this.uplink.link.schedule();
  }

  private finishTurn(): void {
    for (const connection of this.touched) {
      connection.transport.writable = true;
      if (connection.isConnected) connection.storeData("background");
    }
    this.touched.clear();
  }

  private called(call: Call): void {
    const { admit, connected, event, disconnected, expired, backendEvent } = call.message;
    if (!this.startup.hasStarted && (admit ?? connected)) this.calledEarly.add(call.link);
    if (event) this.event(call, event);
    else if (admit) this.admissions.admit(call, admit);
    else if (connected) void handleConnected(this, call, connected);
    else if (backendEvent) this.processes.receive(call, backendEvent);
    else {
      call.reply({ done: { call: call.number } });
      if (disconnected) this.disconnected(disconnected);
      // A node tells one process of an expired session, which may belong to another process.
      else if (expired && this.connections.get(expired.socket)) this.connections.end(this.connections.get(expired.socket), "ping timeout");
      else if (expired) this.processes.send(expired.namespace, [ENDED, expired.socket]);
    }
  }

  private event(call: Call, event: SocketEvent__Output, mayAdopt = true): void {
    const connection = this.connections.get(event.socket);
    // Undefined if the call has only acknowledgements.
    const name = (event.isAck ? event.more.find(({ isAck }) => !isAck) : event)?.event?.name;
    if (this.connections.isRepeated(event)) call.reply({ done: { call: call.number } });
    else if (this.isHandingOver(call.link) && name !== undefined) call.reply({ done: { call: call.number, unread: {} } });
    else if (connection?.isAdopted && awaitsListener(connection, name)) setTimeout(() => { this.event(call, event, false); }, LISTENER_MS.step);
    else if (connection) connection.handle(call, event);
    else if (mayAdopt && name !== undefined && this.admissions.orphans.has(event.socket)) {
      void this.admissions.adopt(event.socket, name).then(() => setImmediate(() => { this.event(call, event, false); }));
    } else {
      call.reply({ done: { call: call.number } });
      const message = `a client's event ${JSON.stringify(name)} is not handled, because its socket has ended here`;
      if (mayAdopt && name !== undefined) this.uplink.report(new RoomcastError("not_found", message));
    }
  }

  private disconnected({ socket, reason, connection: generation }: Disconnected__Output): void {
    const { orphans } = this.admissions, connection = this.connections.get(socket);
    if (generation >= (orphans.get(socket)?.connected.connection ?? 0)) orphans.delete(socket);
    if (!connection || generation < connection.generation) return;
    const isRescued = connection.isAdopted && !this.adopts;
    if (this.isClosing && reason.startsWith("transport")) void endReleased(this, connection, SHUTTING_DOWN);
    // A draining node, or this process after a crash, has asked the client to reconnect.
    else if (connection.handlers.middlewares.isRunning && (reason === SHUTTING_DOWN || isRescued)) void endReleased(this, connection, reason);
    else this.connections.end(connection, reason);
  }

  private routeDied(route: number): Promise<unknown> {
    const { orphans } = this.admissions;
    for (const [id, { connected }] of orphans) if (connected.channel?.route === route) orphans.delete(id);
    for (const connection of this.connections.all()) if (connection.channel?.route === route) this.connections.end(connection, "transport close");
    return this.processes.agreeOnDeath(route);
  }
}

/** An asynchronous `connection` handler adds its listeners late. An adopted client does not know that it has to wait for that. */
function awaitsListener({ socket, placedAt }: Connection, name: string | undefined): boolean {
  return name !== undefined && Date.now() < placedAt + LISTENER_MS.max && !socket?.listenerCount(name) && !socket?.listenersAny().length;
}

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
import type { Call } from "./link.js";
import { warnOfLimits, type RoomcastOptions } from "./options.js";
import { Phase } from "./phase.js";
import { Processes } from "./processes.js";
import { RemoteSockets } from "./remote.js";
import { handleConnected } from "./setup.js";
import { shutDown, SHUTTING_DOWN, type Parts } from "./shutdown.js";
import { Startup } from "./startup.js";
import { Uplink } from "./uplink.js";

/** How long after an adoption an event waits for its listener, and how often it checks. */
const LISTENER_MS = { max: 3000, step: 10 };

/** A Socket.IO server whose clients are connected to Roomcast. It assembles the parts, and routes the nodes' calls to them. */
export class Application implements Parts {
  readonly engine = new Engine(() => { if (!this.closing || this.phase.isPausing) void this.close(() => Promise.resolve()); });
  readonly phase: Phase;
  readonly guards: Guards;
  readonly uplink: Uplink;
  readonly connections: Connections;
  readonly processes: Processes;
  readonly remote: RemoteSockets;
  readonly admissions: Admissions;
  startup: Startup;
  readonly recovers: boolean;
  readonly declaredWork = new Activity("declared");
  /** Pending from the start of a close until this process has left the cluster. */
  stopped = Promise.resolve();
  private isReopening = false;
  private closing: Promise<void> | undefined;

  constructor(readonly io: Server, private readonly options: RoomcastOptions) {
    // The nodes recover sessions. Socket.IO's own recovery would send `socket.emit` to the room named after the socket.
    const { connectionStateRecovery, ...opts } = optionsOf(io), recovers = this.recovers = Boolean(connectionStateRecovery);
    this.phase = new Phase(options.adopt ?? false);
    this.startup = this.createStartup();
    const uplink = this.uplink = new Uplink(options, {
      called: (call) => { this.called(call); },
      reported: (report) => this.connections.get(report.socket)?.update(report),
      welcomed: () => {
        warnOfLimits(this.uplink.limits, connectionStateRecovery?.maxDisconnectionDuration, this.guards.bytesMax);
        this.connections.doubt();
      },
      abandoned: (id) => { this.admissions.abandon(id); },
      routeDied: (route) => this.routeDied(route),
      beforeWrite: () => { this.connections.finishTurn(); },
    });
    replaceOptions(io, opts);
    const connections = this.connections = new Connections(uplink), handshakes = new Handshakes(uplink.operations, connections);
    this.processes = new Processes(io, uplink, connections, handshakes);
    this.remote = new RemoteSockets(uplink, connections, handshakes);
    this.guards = new Guards(io, this.engine, uplink.report);
    const entrance = { guards: this.guards, engine: this.engine, identify: options.identity, recovers, path: () => io.path() };
    this.admissions = new Admissions(uplink, connections, this.processes, this.phase, entrance);
    for (const pattern of options.namespaces ?? []) uplink.namespaces.serve(pattern);
    this.startup.expect();
  }

  private createStartup(): Startup {
    return new Startup(() => {
      this.phase.hasStarted = true;
      this.uplink.namespaces.start();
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
    if (!this.phase.hasStarted || this.options.namespaces || namespaces.hasMain || namespaces.forbidden.size) return;
    warn('roomcast: this application does not serve "/", because it has no middleware or `connection` handler there; '
      + 'set `namespaces: ["/"]` to admit every client there, or `namespaces: []` if "/" belongs to another application');
  }

  close(closeServer: () => Promise<void>): Promise<void> {
    this.isReopening = this.phase.isPausing = false;
    if (this.closing) return this.closing.then(closeServer);
    this.startup.finish();
    this.phase.isClosing = true;
    let closed: Promise<void> | undefined;
    this.stopped = shutDown(this, () => { closed = closeServer(); }, this.options.gracePeriodMs);
    return this.closing = this.stopped.then(() => closed);
  }

  /** Stops like `close`, and then returns to the state before `listen()`: the server has no clients, but can still broadcast. */
  pause(closeServer: () => Promise<void>): Promise<void> {
    if (this.closing) return this.stopped;
    const closing = this.close(closeServer);
    this.phase.isPausing = true;
    return this.stopped = closing.then(async () => {
      if (!this.phase.isPausing) return this.uplink.close();
      this.reset({ isBackground: true });
    });
  }

  /** Serves clients again after `close`. */
  reopen(): void {
    const { closing } = this;
    this.isReopening = true;
    void closing?.then(() => {
      if (this.closing !== closing || !this.isReopening) return;
      this.reset({ isBackground: false });
      this.startup.expect();
      this.startup.watch(this.io.httpServer);
    });
  }

  private reset(link: { isBackground: boolean }): void {
    this.closing = undefined;
    this.phase.reset();
    this.startup = this.createStartup();
    this.uplink.reopen(link);
  }

  private called(call: Call): void {
    const { admit, connected, event, disconnected, expired, backendEvent } = call.message;
    if (event) this.event(call, event);
    else if (admit) this.admissions.admit(call, admit);
    else if (connected) void handleConnected(this.admissions, this.connections, call, connected);
    else if (backendEvent) this.processes.receive(call, backendEvent);
    else {
      call.reply({ done: { call: call.number } });
      if (disconnected) this.disconnected(disconnected);
      else if (expired) this.processes.expired(expired.namespace, expired.socket);
    }
  }

  private event(call: Call, event: SocketEvent__Output, mayAdopt = true): void {
    const connection = this.connections.get(event.socket);
    // Undefined if the call has only acknowledgements.
    const name = (event.isAck ? event.more.find(({ isAck }) => !isAck) : event)?.event?.name;
    if (this.connections.isRepeated(event)) call.reply({ done: { call: call.number } });
    else if (this.phase.isHandingOver && name !== undefined) call.reply({ done: { call: call.number, unread: {} } });
    else if (connection?.isAdopted && awaitsListener(connection, name)) setTimeout(() => { this.event(call, event, false); }, LISTENER_MS.step);
    else if (connection) {
      // The reply is written after the handlers have returned.
      call.reply({ done: { call: call.number } });
      this.connections.handle(connection, event, this.guards.bytesMax);
    } else if (mayAdopt && name !== undefined && this.admissions.orphans.has(event.socket)) {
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
    const isRescued = connection.isAdopted && !this.phase.adopts;
    if (this.phase.isClosing && reason.startsWith("transport")) void this.connections.endReleased(connection, SHUTTING_DOWN);
    // A draining node, or this process after a crash, has asked the client to reconnect.
    else if (connection.handlers.middlewares.isRunning && (reason === SHUTTING_DOWN || isRescued)) void this.connections.endReleased(connection, reason);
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

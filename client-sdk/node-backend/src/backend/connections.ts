import { setImmediate } from "node:timers/promises";
import type { SocketEvent__Output } from "../protocol/roomcast/v1/SocketEvent.js";
import { until, within } from "../sending.js";
import type { Connection, Host } from "./connection.js";
import { ExpiringMap } from "./expiring.js";
import { Activity } from "./handlers.js";
import { listSockets } from "./listing.js";
import { disconnectQuietly } from "./quiet.js";
import type { Uplink } from "./uplink.js";

/** How long the nodes may pause while they confirm this process's sockets on a new stream. */
const CONFIRM_MS = 5000;
/** How long the log may take to show that a socket has connected or ended: usually, and at most. */
const LAG_MS = { usual: 500, max: 10_000 };
/** How long a node repeats a client's packet. */
const REPEAT_MS = 300_000;
/** How long new sockets wait for the reads of `disconnect` handlers. */
const READS_MS = 5000;
/** How long the socket of a client that has left waits for its middlewares. By default, a client reconnects after 500 ms at the earliest. */
const LAST_EVENTS_MS = 300;

/** The sockets that this process serves, by ID, and the ways in which they end. */
export class Connections implements Host {
  /** The sockets between their first middleware and their `connection` handlers, by ID. */
  readonly entering = new Map<string, Connection>();
  readonly closing = new Set<Connection>();
  readonly listeners = new Activity("listeners");
  /** The reads from the cluster that are in progress. */
  readonly reads = new Set<Promise<unknown>>();
  /**
   * Set while `disconnect` handlers wait for `fetchSockets`. In Socket.IO such a handler continues before any new socket
   * connects. Otherwise it would mark a user as offline who has just returned.
   */
  handlersRunning: Promise<unknown> | undefined;
  /** The last handled sequence numbers of channels that have ended here, but perhaps not on their node. */
  private readonly handled = new ExpiringMap<number>(REPEAT_MS);
  private readonly open = new Map<string, Connection>();
  /** The connections that were active in this turn of the event loop. */
  private readonly touched = new Set<Connection>();
  /** The generations of the connections that have just ended. */
  private readonly ended = new ExpiringMap<number>(LAG_MS.max);
  private readonly endedFinally = new ExpiringMap<true>(LAG_MS.usual);
  private readonly unconfirmed = new Set<Connection>();
  private confirming: NodeJS.Timeout | undefined;
  /** The wait that all sockets share which end in this turn of the event loop. */
  private nextWait: Promise<void> | undefined;

  constructor(readonly uplink: Uplink) {}

  get(id: string): Connection | undefined {
    return this.open.get(id);
  }

  all(): Connection[] {
    return [...this.open.values()];
  }

  add(connection: Connection): void {
    this.open.set(connection.sid, connection);
  }

  touch(connection: Connection): void {
    this.touched.add(connection);
    this.uplink.link.schedule();
  }

  finishTurn(): void {
    for (const connection of this.touched) connection.finishTurn();
    this.touched.clear();
  }

  /** Handles a call's events and acknowledgements of a client. `bytesMax` is the server's `maxHttpBufferSize`. */
  handle(connection: Connection, first: SocketEvent__Output, bytesMax: number | undefined): void {
    const { report, sequence } = first, channel = report?.channel === connection.channel?.id ? connection.channel : undefined;
    if (report) connection.update(report);
    if (channel) channel.handled = sequence;
    else if (report) this.noteHandled(connection.sid, report.channel, sequence);
    this.touch(connection);
    connection.dispatch(first, !channel, bytesMax);
    for (const next of first.more) connection.dispatch(next, !channel, bytesMax);
  }

  private noteHandled(id: string, channel: number, sequence: number): void {
    if (sequence) this.handled.set(`${id} ${String(channel)}`, sequence);
  }

  /** Whether a node has repeated a client's packet that was handled here. */
  isRepeated({ socket, report, sequence }: SocketEvent__Output): boolean {
    if (!report) return false;
    const channel = this.open.get(socket)?.channel, last = channel?.id === report.channel ? channel.handled : 0;
    return sequence <= (last || (this.handled.get(`${socket} ${String(report.channel)}`) ?? 0));
  }

  /** Whether this connection of a socket has recently ended here. */
  hasEnded(id: string, generation: number): boolean {
    const ended = this.ended.get(id);
    return ended !== undefined && generation <= ended;
  }

  /** The sockets that have ended, but that the log may still list. */
  justEnded(): string[] {
    return this.endedFinally.keys().concat([...this.closing].map(({ sid }) => sid));
  }

  /** Ends a socket whose client has left. */
  end(connection: Connection | undefined, reason: string): void {
    if (!connection || this.open.get(connection.sid) !== connection) return;
    const { sid, generation, isRecoverable } = connection;
    this.ended.set(sid, generation);
    if (!isRecoverable) this.endedFinally.set(sid, true);
    this.remove(connection, reason);
    if (connection.socket && connection.acksDue > 0) connection.handlers.watchLastAcks(connection.socket, connection.acksDue);
    this.nextWait ??= this.handlersRunning = this.waitForHandlers();
  }

  /** Ends the socket of a client that has left in order to reconnect. */
  async endReleased(connection: Connection, reason: string): Promise<void> {
    connection.isReleased = true;
    await until(LAST_EVENTS_MS, () => !connection.handlers.middlewares.isRunning);
    // After a stall of this process, the middlewares' own timers are due too.
    await setImmediate();
    this.end(connection, reason);
  }

  private async waitForHandlers(): Promise<void> {
    await setImmediate();
    const { handlersRunning } = this;
    this.nextWait = undefined;
    if (this.reads.size) await within(READS_MS, Promise.allSettled(this.reads)).then(() => setImmediate());
    if (this.handlersRunning === handlersRunning) this.handlersRunning = undefined;
  }

  /** Ends a socket in this process only. */
  remove(connection: Connection, reason: string): void {
    if (this.open.get(connection.sid) === connection) this.open.delete(connection.sid);
    this.unconfirmed.delete(connection);
    this.closing.delete(connection);
    if (connection.channel) this.noteHandled(connection.sid, connection.channel.id, connection.channel.handled);
    connection.channel?.close();
    connection.closed(reason);
  }

  /** While the stream was down, its sockets may have left or gone to another process. The nodes confirm those that remain. */
  doubt(): void {
    for (const connection of this.open.values()) this.unconfirmed.add(connection);
    clearTimeout(this.confirming);
    this.confirming = setTimeout(() => { void this.endUnconfirmed(); }, CONFIRM_MS).unref();
  }

  confirm(connection: Connection): void {
    if (this.unconfirmed.delete(connection)) this.confirming?.refresh();
  }

  private async endUnconfirmed(): Promise<void> {
    const { confirming } = this, doubted = [...this.unconfirmed], states = await this.readStates(doubted);
    for (const connection of doubted) {
      if (this.confirming !== confirming || !this.uplink.link.welcome || !this.unconfirmed.has(connection)) continue;
      // If the client is still connected, the events of its `disconnect` handlers would be untrue.
      if (states?.get(connection.sid) ?? !states) disconnectQuietly(() => { this.remove(connection, "transport close"); });
      else this.end(connection, "transport close");
    }
  }

  /** Returns whether each socket that has a session is connected, or undefined if the log cannot be read. */
  private async readStates(connections: Connection[]): Promise<Map<string, boolean> | undefined> {
    const { uplink } = this, byNamespace = new Map<string, string[]>(), states = new Map<string, boolean>();
    for (const { namespace, sid } of connections) if (!byNamespace.get(namespace)?.push(sid)) byNamespace.set(namespace, [sid]);
    for (const [namespace, ids] of byNamespace) {
      const sockets = await listSockets(uplink, namespace, ids).catch(() => undefined);
      if (!sockets || uplink.isClosed) return undefined;
      for (const { id, connected } of sockets) states.set(id, connected);
    }
    return states;
  }
}

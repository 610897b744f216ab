import { setImmediate } from "node:timers/promises";
import type { SocketEvent__Output } from "../protocol/roomcast/v1/SocketEvent.js";
import { within } from "../sending.js";
import type { Application } from "./application.js";
import type { Connection } from "./connection.js";
import { ExpiringMap } from "./expiring.js";
import type { Link } from "./link.js";
import { disconnectQuietly } from "./quiet.js";
import { listSockets } from "./remote.js";

/** How long the nodes may pause while they confirm this process's sockets on a new stream. */
const CONFIRM_MS = 5000;
/** How long the log may take to show that a socket has connected or ended: usually, and at most. */
const LAG_MS = { usual: 500, max: 10_000 };
/** How long a node repeats a client's packet. */
const REPEAT_MS = 300_000;
/** How long new sockets wait for the reads of `disconnect` handlers. */
const READS_MS = 5000;

/** The sockets that this process serves, by ID, and the ways in which they end. */
export class Connections {
  /** The connections that the application has closed, until their nodes confirm that. */
  readonly closing = new Set<Connection>();
  /**
   * Set while `disconnect` handlers wait for `fetchSockets`. In Socket.IO such a handler continues before any new socket
   * connects. Otherwise it would mark a user as offline who has just returned.
   */
  handlersRunning: Promise<unknown> | undefined;
  /** The last handled sequence numbers of channels that have ended here, but perhaps not on their node. */
  private readonly handled = new ExpiringMap<number>(REPEAT_MS);
  private readonly open = new Map<string, Connection>();
  private readonly ended = new ExpiringMap<{ generation: number; isRecoverable: boolean }>(LAG_MS.max);
  private readonly endedFinally = new ExpiringMap<true>(LAG_MS.usual);
  private readonly unconfirmed = new Set<Connection>();
  private confirming: NodeJS.Timeout | undefined;
  /** The wait that all sockets share which end in this turn of the event loop. */
  private nextWait: Promise<void> | undefined;
  private isSweeping = false;

  constructor(private readonly application: Application) {}

  get(id: string): Connection | undefined {
    return this.open.get(id);
  }

  all(): Connection[] {
    return [...this.open.values()];
  }

  add(connection: Connection): void {
    this.open.set(connection.sid, connection);
  }

  noteHandled(id: string, channel: number, sequence: number): void {
    if (sequence) this.handled.set(`${id} ${String(channel)}`, sequence);
  }

  /** Whether a node has repeated a client's packet that was handled here. */
  isRepeated({ socket, report, sequence }: SocketEvent__Output): boolean {
    if (!report) return false;
    const channel = this.open.get(socket)?.channel, last = channel?.id === report.channel ? channel.handled : 0;
    return sequence <= (last || (this.handled.get(`${socket} ${String(report.channel)}`) ?? 0));
  }

  /** Whether this connection of a socket has recently ended here. Old nodes report no generation. */
  hasEnded(id: string, generation: number | undefined): boolean {
    const ended = this.ended.get(id);
    return ended !== undefined && (generation === undefined ? !ended.isRecoverable : generation <= ended.generation);
  }

  /** The sockets that have ended, but that the log may still list. */
  justEnded(): string[] {
    return this.endedFinally.keys().concat([...this.closing].map(({ sid }) => sid));
  }

  /** Ends a socket whose client has left. */
  end(connection: Connection | undefined, reason: string): void {
    if (!connection || this.open.get(connection.sid) !== connection) return;
    const { sid, generation, isRecoverable } = connection;
    this.ended.set(sid, { generation, isRecoverable });
    if (!isRecoverable) this.endedFinally.set(sid, true);
    this.remove(connection, reason);
    if (connection.socket && connection.acksDue > 0) connection.handlers.watchLastAcks(connection.socket, connection.acksDue);
    this.nextWait ??= this.handlersRunning = this.waitForHandlers();
  }

  private async waitForHandlers(): Promise<void> {
    await setImmediate();
    const { handlersRunning } = this;
    this.nextWait = undefined;
    if (this.application.reads.size) await within(READS_MS, Promise.allSettled(this.application.reads)).then(() => setImmediate());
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

  /** While a stream was down, its sockets may have left or gone to another process. The nodes confirm those that remain. */
  doubt(link: Link): void {
    for (const connection of this.open.values()) if (connection.link === link) this.unconfirmed.add(connection);
    clearTimeout(this.confirming);
    this.confirming = setTimeout(() => { void this.endUnconfirmed(); }, CONFIRM_MS).unref();
  }

  confirm(connection: Connection): void {
    if (this.unconfirmed.delete(connection)) this.confirming?.refresh();
  }

  private async endUnconfirmed(): Promise<void> {
    const { confirming } = this, doubted = [...this.unconfirmed], states = await this.readStates(doubted);
    for (const connection of doubted) {
      if (this.confirming !== confirming || !connection.link.welcome || !this.unconfirmed.has(connection)) continue;
      // If the client is still connected, the events of its `disconnect` handlers would be untrue.
      if (states?.get(connection.sid) ?? !states) disconnectQuietly(() => { this.remove(connection, "transport close"); });
      else this.end(connection, "transport close");
    }
  }

  /** Ends the sockets that the log no longer has. This covers a disconnect that no node could report. */
  async sweep(): Promise<void> {
    if (this.isSweeping) return;
    this.isSweeping = true;
    const settled = this.all().filter(({ placedAt }) => placedAt && Date.now() - placedAt > LAG_MS.max);
    // A live node reports the end of a channel itself, after the client's last events.
    const unwatched = settled.filter(({ channel }) => !channel), states = await this.readStates(unwatched);
    this.isSweeping = false;
    for (const connection of unwatched) if (states && !states.has(connection.sid)) this.end(connection, "ping timeout");
  }

  /** Returns whether each socket that has a session is connected, or undefined if the log cannot be read. */
  private async readStates(connections: Connection[]): Promise<Map<string, boolean> | undefined> {
    const { uplink } = this.application, byNamespace = new Map<string, string[]>(), states = new Map<string, boolean>();
    for (const { namespace, sid } of connections) if (!byNamespace.get(namespace)?.push(sid)) byNamespace.set(namespace, [sid]);
    for (const [namespace, ids] of byNamespace) {
      const sockets = await listSockets(uplink, namespace, ids).catch(() => undefined);
      if (!sockets || uplink.isClosed) return undefined;
      for (const { id, connected } of sockets) states.set(id, connected);
    }
    return states;
  }
}

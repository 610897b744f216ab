import type { Namespace, Socket } from "socket.io";
import { Adapter, type BroadcastOptions, type Room } from "socket.io-adapter";
import { RoomcastError } from "../errors.js";
import { encodeFrames, namespacesOf, replaceSelection, setNextAckId } from "../internals.js";
import { ownSockets, read } from "../own.js";
import type { Target } from "../protocol/roomcast/v1/Target.js";
import { privateRoom } from "../rooms.js";
import { PASSING } from "../sending.js";
import { encode } from "../text.js";
import type { Application } from "./application.js";
import { ACK_IDS, Connection } from "./connection.js";
import { changeRooms, invalidity, joinable, nameOf, spellings } from "./membership.js";
import { MAIN } from "./namespaces.js";
import { isDropped } from "./quiet.js";
import type { Uplink } from "./uplink.js";

interface Packet { type: number; data: unknown[] }
type Selection = Required<Target>;

/** The most target and excluded rooms of one operation, and their total length. */
const TARGETS_MAX = 16_384, TARGET_BYTES_MAX = 1_500_000;
/** The acknowledgements of other processes' sockets arrive together, this long before the caller's timeout at the latest. */
const ACKS_EARLY_MS = 500;
/** The longest timeout of a Node.js timer. */
const TIMEOUT_MS_MAX = 2 ** 31;

/** Turns a namespace's broadcasts and room changes into operations. The inherited maps hold this process's sockets. */
export class BackendAdapter extends Adapter {
  declare readonly nsp: Namespace;
  private readonly uplink: Uplink;

  constructor(nsp: Namespace, private readonly application: Application) {
    super(nsp);
    this.uplink = application.uplink;
    if (nsp.name !== MAIN) this.uplink.namespaces.serve(nsp.name);
    application.admissions.guard(nsp);
    replaceSelection(this, (options) => this.selected(options));
    // An adopted client may still acknowledge an event of its previous process.
    if (application.phase.adopts) setNextAckId(nsp, Math.floor(Math.random() * ACK_IDS));
  }

  override close(): void {
    this.uplink.operations.afterCommit(this.nsp.name, () => {
      if (!namespacesOf(this.nsp.server).get(this.nsp.name)?.sockets.size) this.uplink.operations.offsets.delete(this.nsp.name);
    });
  }

  /** A broadcast never makes the application serve the main namespace, whose middlewares may be in another application. */
  private noteBroadcast({ flags }: BroadcastOptions): void {
    if (this.nsp.name !== MAIN || flags?.local || this.uplink.namespaces.hasMain) return;
    // The application may add its handlers in the same turn.
    setImmediate(() => { this.application.warnOfMain(); });
  }

  private connection(id: string): Connection | undefined {
    const found = this.application.connections.entering.get(id) ?? this.application.connections.get(id);
    return found?.socket?.nsp === this.nsp ? found : undefined;
  }

  override addAll(id: string, rooms: Set<Room>): Promise<void> {
    const connection = this.connection(id);
    if (connection) connection.membership.join([...rooms]);
    else void super.addAll(id, rooms);
    return Promise.resolve();
  }

  override del(id: string, room: Room): Promise<void> {
    const connection = this.connection(id);
    // During a resume, the ID also names the earlier socket. Its leave must count even if the resume fails.
    const earlier = this.application.connections.get(id);
    if (connection && earlier && earlier !== connection) earlier.membership.leave([room]);
    if (connection) connection.membership.leave([room]);
    else void super.del(id, room);
    return Promise.resolve();
  }

  override delAll(id: string): void {
    const connection = this.connection(id);
    if (connection?.isConnected) connection.membership.leave([...this.sids.get(id) ?? []]);
    super.delAll(id);
  }

  /** The sockets of this process that a broadcast selects. As in the log, an ID always names its socket. */
  private selected({ rooms, except = new Set() }: BroadcastOptions): Socket[] {
    const members = ownSockets(this, { rooms: new Set([...rooms].flatMap(spellings)) }), { sockets } = this.nsp;
    const named = [...rooms].flatMap((id) => sockets.get(id) ?? []);
    const excluded = new Set([...except].flatMap(spellings).flatMap((room) => [room, ...this.rooms.get(room) ?? []]));
    return (named.length ? [...new Set([...members, ...named])] : members).filter(({ id }) => !excluded.has(id));
  }

  private own(options: BroadcastOptions): Connection[] {
    return this.selected(options).map(({ conn }) => conn as unknown).filter((conn) => conn instanceof Connection);
  }

  /** Returns undefined if no socket can be in any of the rooms. */
  private select({ rooms, except = new Set() }: BroadcastOptions): Selection | undefined {
    const valid = (names: Set<Room>) => [...names].map(nameOf).filter((name) => !invalidity(name, this.uplink));
    const selection = { rooms: valid(rooms), except: valid(except), all: !rooms.size };
    return rooms.size && !selection.rooms.length ? undefined : selection;
  }

  /** Returns the target of an operation, unless it selects nothing or names too many rooms. */
  private target(options: BroadcastOptions, event?: string): Selection | undefined {
    const selection = this.select(options);
    if (!selection) return undefined;
    const names = selection.rooms.concat(selection.except), bytes = names.reduce((sum, name) => sum + Buffer.byteLength(name), 0);
    if (names.length <= TARGETS_MAX && bytes <= TARGET_BYTES_MAX) return selection;
    const message = `a broadcast can name at most ${String(TARGETS_MAX)} rooms with ${String(TARGET_BYTES_MAX)} bytes in total`;
    this.uplink.report(new RoomcastError("too_large", message, event));
    return undefined;
  }

  /** Excludes sockets from a target. Returns false if it has no space for them. */
  private exclude(target: Selection, sockets: string[]): boolean {
    const fits = target.rooms.length + target.except.length + sockets.length <= TARGETS_MAX;
    if (fits) target.except = target.except.concat(sockets.map(privateRoom));
    return fits;
  }

  /** Calls the listeners that Socket.IO calls when it writes a broadcast to a socket. */
  private notifyOutgoing(own: Connection[], packet: Packet, { flags = {} }: BroadcastOptions): void {
    const options = { compress: flags.compress !== false, volatile: flags.volatile };
    let messages: unknown[] | undefined;
    for (const connection of own) {
      for (const listener of connection.socket?.listenersAnyOutgoing().slice() ?? []) listener.apply(connection.socket, packet.data);
      if (!connection.listenerCount("packetCreate")) continue;
      messages ??= encodeFrames(this, { ...packet, nsp: this.nsp.name }, options);
      for (const data of messages) connection.emit("packetCreate", { type: "message", data, options });
    }
  }

  override broadcast(packet: Packet, options: BroadcastOptions): void {
    this.noteBroadcast(options);
    if (options.flags?.local) {
      if (isDropped(true, options)) return;
      if (!this.application.recovers || this.uplink.accepts(this.nsp.name, encode(packet.data))) super.broadcast(packet, options);
      return;
    }
    const event = encode(packet.data), own = this.own(options), isVolatile = options.flags?.volatile ?? false;
    if (isDropped(true, options) || !this.uplink.accepts(this.nsp.name, event)) return;
    this.notifyOutgoing(own, packet, options);
    const busy = isVolatile ? own.filter(({ transport }) => !transport.writable).map(({ sid }) => sid) : [];
    for (const connection of own) {
      connection.markWritten();
      if (!isVolatile) connection.channel?.logUnconfirmed();
    }
    const target = this.target(options, event.name);
    if (!target) return;
    this.exclude(target, busy);
    this.uplink.publish(this.nsp.name, target, event, isVolatile);
  }

  /** Asks this process's sockets through their channels, and all others through the log. */
  override broadcastWithAck(
    packet: Packet, options: BroadcastOptions, counted: (clients: number) => void, acknowledged: (...ack: unknown[]) => void,
  ): void {
    this.noteBroadcast(options);
    if (options.flags?.local || !this.select(options)) {
      super.broadcastWithAck(packet, options, counted, acknowledged);
      return;
    }
    const event = encode(packet.data), own = this.own(options), target = this.target(options, event.name);
    if (!target || isDropped(true, options) || !this.uplink.accepts(this.nsp.name, event)) return; // The caller's timeout expires.
    let count = 0;
    const isSplit = this.exclude(target, own.map(({ sid }) => sid));
    if (isSplit) super.broadcastWithAck(packet, options, (clients) => { count = clients; }, acknowledged);
    else this.notifyOutgoing(own, packet, options);
    this.exclude(target, this.application.connections.justEnded());
    const timeout = Math.min(options.flags?.timeout ?? 0, TIMEOUT_MS_MAX);
    const timeoutMs = Math.max(1, Math.floor(timeout - Math.min(timeout / 5, ACKS_EARLY_MS)));
    const namespace = this.nsp.name, { numericName } = event;
    this.uplink.operations.request({ namespace, ask: { target, event, numericName, timeoutMs } }, "once").then(async ({ answers, error }) => {
      if (error && error.code !== "lost" && !PASSING.has(error.code)) this.uplink.report(new RoomcastError(error.code, error.message, event.name));
      if (answers) count += answers.answers.length + answers.missing.length;
      else if (!isSplit || (await this.application.remote.find(namespace, target)).length) throw new Error(error?.message);
      for (const answer of answers?.answers ?? []) acknowledged(read(answer)[0]);
    }).then(() => { counted(count); }, () => undefined); // Acknowledgements may be lost, so the caller's timeout expires.
  }

  override fetchSockets(options: BroadcastOptions): Promise<unknown[]> {
    return this.find(options, true);
  }

  private async find(options: BroadcastOptions, withHandshakes: boolean): Promise<{ id: string }[]> {
    const own = this.selected(options), target = this.select(options);
    if (options.flags?.local || !target) return own;
    const ids = new Set(own.map(({ id }) => id));
    return [...own, ...(await this.application.remote.find(this.nsp.name, target, withHandshakes)).filter(({ id }) => !ids.has(id))];
  }

  override async sockets(rooms: Set<Room>): Promise<Set<string>> {
    const found = await this.find({ rooms }, false);
    return new Set(found.map(({ id }) => id));
  }

  override addSockets(options: BroadcastOptions, rooms: Room[]): void {
    if (options.flags?.local) super.addSockets(options, rooms);
    else this.change(options, true, joinable(rooms, this.uplink, this.uplink.report));
  }

  override delSockets(options: BroadcastOptions, rooms: Room[]): void {
    if (options.flags?.local) super.delSockets(options, rooms);
    else this.change(options, false, rooms.filter((room: unknown) => !invalidity(nameOf(room), this.uplink)));
  }

  private change(options: BroadcastOptions, isJoin: boolean, rooms: unknown[]): void {
    const own = this.own(options).map(({ membership }) => membership), target = rooms.length ? this.target(options) : undefined;
    if (!target) return;
    // The log rejects a leave that takes a socket out of the room of its own ID.
    const ids = isJoin ? [] : rooms.map(nameOf).filter((room) => /^[\w-]{21}[AQgw]$/.test(room));
    // The rooms that select the sockets are left last.
    const steps = [...ids.map((id) => [id]), rooms.filter((room) => !ids.includes(room as string))];
    const selects = (step: unknown[]) => Number(step.some((room) => target.rooms.includes(nameOf(room))));
    for (const step of steps.sort((a, b) => selects(a) - selects(b))) {
      const except = target.except.concat(ids.filter((id) => id === step[0]).map(privateRoom));
      changeRooms(this.uplink, this.nsp.name, { ...target, except }, own, isJoin, step);
    }
  }

  override disconnectSockets(options: BroadcastOptions, close: boolean): void {
    const own = this.own(options), target = options.flags?.local || isDropped(false) ? undefined : this.target(options);
    if (target) {
      // As in Socket.IO, this process's sockets end one by one, and get what the handlers of the earlier ones emit.
      if (!this.exclude(target, own.map(({ sid }) => sid))) for (const { channel } of own) channel?.logUnconfirmed();
      this.uplink.operations.submit({ namespace: this.nsp.name, disconnectSockets: { target, close } }, "ordered", ({ error }) => {
        if (error) this.uplink.report(new RoomcastError(error.code, `disconnectSockets has failed: ${error.message}`));
      });
    }
    super.disconnectSockets(options, close);
  }

  override serverSideEmit(packet: unknown[]): void {
    this.application.processes.send(this.nsp.name, packet);
  }
}

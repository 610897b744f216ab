import { setTimeout as sleep } from "node:timers/promises";
import type { Namespace } from "socket.io";
import {
  Adapter, ClusterAdapterWithHeartbeat, MessageType,
  type BroadcastOptions, type ClusterAdapterOptions, type ClusterMessage, type ClusterResponse, type Room, type Session,
} from "socket.io-adapter";
import { Follower, reaches, sameLog } from "./follower.js";
import { Nodes, warn, type NodesOptions } from "./nodes.js";
import { Outbox } from "./outbox.js";
import type { HistoryResponse__Output } from "./protocol/roomcast/v1/HistoryResponse.js";
import type { Followed__Output } from "./protocol/roomcast/v1/Followed.js";
import { ownSockets, read } from "./own.js";
import { within } from "./sending.js";
import { encode } from "./text.js";

export interface AdapterOptions extends NodesOptions, ClusterAdapterOptions {
  /** Where the servers of one application meet; no client needs to know it. */
  channel?: string | undefined;
}

interface Packet { type: number; data: unknown[]; id?: number }
interface Saved extends Omit<Session, "missedPackets"> {
  /** Its client was disconnected and may recover. */
  left?: boolean;
  /** The server that had its client. */
  uid?: string;
}
/** What servers say in the log. */
interface Said { nsp: string; message?: ClusterMessage | ClusterResponse; mark?: number; saved?: Saved; ended?: string }
type Missed = { packet: Packet; options: { rooms: Room[]; except: Room[]; flags?: BroadcastOptions["flags"] }; offset: string };

/** A node that is behind is asked again. */
const BEHIND_PAUSE_MS = 5, BEHIND_TRIES_MAX = 200;
/** A server that ends while no node is there does not wait for ever. */
const CLOSE_MS = 5000;
/** How long the server of a session that still looks connected is given to report that the session has ended. */
const ENDING_MS = 1000;

/** One connection of a process to the log, for all its namespaces. */
class Channel {
  readonly nodes: Nodes;
  readonly outbox: Outbox;
  readonly adapters = new Map<string, RoomcastClusterAdapter>();
  /** Who waits until something was delivered here. */
  private readonly awaited = new Map<string, (passed: boolean) => void>();
  private passed = "";
  private follower: Follower | undefined;
  /** What is about to be said. */
  private saying = Promise.resolve();

  constructor(options: NodesOptions, readonly namespace: string) {
    this.nodes = new Nodes(options);
    this.outbox = new Outbox(options);
  }

  open(adapter: RoomcastClusterAdapter): void {
    this.adapters.set(adapter.nsp.name, adapter);
    this.follower ??= new Follower(this.nodes, this.namespace, "", ({ offset, event }) => {
      if (event?.event) this.hear(offset, read(event.event)[0] as Said);
    }, () => undefined);
  }

  private hear(offset: string, said: Said): void {
    this.adapters.get(said.nsp)?.heard(said, offset);
    this.passed = offset;
    for (const [place, resolve] of this.awaited) {
      if (sameLog(offset, place) && !reaches(offset, place)) continue;
      this.awaited.delete(place);
      resolve(sameLog(offset, place));
    }
  }

  /** Waits until nothing that is said from then on can be missed here. */
  async follows(): Promise<void> {
    await this.follower?.ready;
  }

  /** Nothing leaves before what comes back can be heard. */
  async say(said: Said, room?: string): Promise<string> {
    const target = { rooms: room === undefined ? [] : [room] }, event = encode(["said", said]);
    const { follower } = this;
    await (this.saying = this.saying.then(() => follower?.ready));
    return this.outbox.publish({ namespace: this.namespace, target, event, class: "LOGGED" });
  }

  /** Waits until what is in the log up to this offset was delivered here. False if a restore has replaced that log. */
  passes(place: string): Promise<boolean> {
    if (sameLog(this.passed, place) && reaches(this.passed, place)) return Promise.resolve(true);
    return new Promise((resolve) => { this.awaited.set(place, resolve); });
  }

  /** The last event of a room, as the next node has it; undefined when that cannot be asked. */
  history(room: string): Promise<HistoryResponse__Output | undefined> {
    const node = this.nodes.dial();
    return new Promise((resolve) => {
      const deadline = Date.now() + CLOSE_MS;
      node.api.History({ namespace: this.namespace, room, last: 1 }, node.metadata, { deadline }, (_, page) => {
        node.close();
        resolve(page);
      });
    });
  }

  close(adapter: RoomcastClusterAdapter): void {
    if (this.adapters.get(adapter.nsp.name) === adapter) this.adapters.delete(adapter.nsp.name);
    if (this.adapters.size) return;
    const { follower } = this;
    this.follower = undefined;
    const said = within(CLOSE_MS, this.saying).then(() => this.outbox.stop(CLOSE_MS));
    void said.then(() => { follower?.close(); });
  }
}

/**
 * An adapter for servers that keep their sockets themselves: `io.adapter(createAdapter({ nodes }))`. Broadcasts go
 * through Roomcast's log, the server's own too, so that all clients get them in one order; and sessions outlive their
 * server, with `connectionStateRecovery`.
 */
export function createAdapter(options: AdapterOptions): typeof Adapter {
  const { channel = "/socket.io-adapter", heartbeatInterval = 5000, heartbeatTimeout = 10_000 } = options;
  const shared = new Channel(options, channel);
  return class extends RoomcastClusterAdapter {
    constructor(nsp: Namespace) {
      super(nsp, shared, { heartbeatInterval, heartbeatTimeout });
    }
  };
}

class RoomcastClusterAdapter extends ClusterAdapterWithHeartbeat {
  declare readonly nsp: Namespace;
  private marks = 0;
  private closed = false;
  /** Our own broadcasts that are on their way, and whom they mean. */
  private readonly meant = new Map<number, { ids: Set<string>; options: Missed["options"] }>();
  private readonly unsaved = new Set<string>();
  private readonly returning = new Set<Missed[]>();
  /** Sockets that are closing for a reason that allows recovery. */
  private readonly persisted = new Set<string>();
  private readonly heartbeatInterval: number;

  constructor(nsp: Namespace, private readonly channel: Channel, options: Required<ClusterAdapterOptions>) {
    super(nsp, options);
    this.heartbeatInterval = options.heartbeatInterval;
    channel.open(this);
    // A client that came sooner would miss what other servers broadcast meanwhile.
    nsp.use((_, next) => { void channel.follows().then(() => { next(); }); });
  }

  override close(): void {
    super.close();
    this.channel.close(this);
    this.closed = true;
  }

  protected override doPublish(message: ClusterMessage | ClusterResponse): Promise<string> {
    // Others would count a server that speaks among those that are there.
    return this.closed ? Promise.resolve("") : this.channel.say({ nsp: this.nsp.name, message }, `server:${this.uid}`);
  }

  protected override async doPublishResponse(_: string, message: ClusterResponse): Promise<void> {
    await this.doPublish(message);
  }

  /** Rooms change at once here, and at the others between the broadcasts before and behind. */
  override async addSockets(options: BroadcastOptions, rooms: Room[]): Promise<void> {
    Adapter.prototype.addSockets.call(this, options, rooms);
    if (!options.flags?.local) await this.tell(MessageType.SOCKETS_JOIN, options, { rooms });
  }

  override async delSockets(options: BroadcastOptions, rooms: Room[]): Promise<void> {
    Adapter.prototype.delSockets.call(this, options, rooms);
    if (!options.flags?.local) await this.tell(MessageType.SOCKETS_LEAVE, options, { rooms });
  }

  /** After what was broadcast before, here too. */
  override async disconnectSockets(options: BroadcastOptions, close: boolean): Promise<void> {
    if (options.flags?.local) Adapter.prototype.disconnectSockets.call(this, options, close);
    else await this.tell(MessageType.DISCONNECT_SOCKETS, options, { close });
  }

  private async tell(type: MessageType, options: BroadcastOptions, about: object): Promise<void> {
    await this.doPublish({ type, uid: this.uid, nsp: this.nsp.name, data: { opts: plain(options), ...about } } as ClusterMessage);
  }

  override async broadcast(packet: Packet, options: BroadcastOptions): Promise<void> {
    if (options.flags?.local) {
      Adapter.prototype.broadcast.call(this, packet, options);
      return;
    }
    // It comes back in its place of the log, for those of ours who are meant now.
    const mark = ++this.marks;
    const data = { packet, opts: plain(options) };
    this.meant.set(mark, { ids: new Set(ownSockets(this, options).map(({ id }) => id)), options: data.opts });
    const message = { type: MessageType.BROADCAST, uid: this.uid, nsp: this.nsp.name, data } as ClusterMessage;
    if (this.closed) return;
    await this.channel.say({ nsp: this.nsp.name, message, mark }).catch((wrong: unknown) => {
      warn(`roomcast: an event was not sent: ${String(wrong)}`);
    });
  }

  heard({ message, mark, ended }: Said, offset: string): void {
    // An earlier connection of the session may linger here, and would save it again when it times out.
    if (ended !== undefined) this.nsp.sockets.get(ended)?.disconnect();
    if (!message) return;
    if (message.type === MessageType.BROADCAST && message.data.requestId === undefined) {
      const packet = message.data.packet as Packet;
      for (const missed of this.returning) missed.push({ packet: { ...packet, data: [...packet.data] }, options: message.data.opts, offset });
      const ids = mark !== undefined && message.uid === this.uid ? this.meant.get(mark)?.ids : undefined;
      if (ids && mark !== undefined) {
        this.meant.delete(mark);
        if (isKept(packet, message.data.opts.flags) && this.recovers()) packet.data.push(offset);
        this.deliver(packet, ids, message.data.opts.flags);
        return;
      }
    }
    if (message.type === MessageType.DISCONNECT_SOCKETS && message.uid === this.uid) {
      const { rooms, except, flags } = message.data.opts;
      const options = { rooms: new Set(rooms), except: new Set(except), flags };
      Adapter.prototype.disconnectSockets.call(this, options, message.data.close ?? false);
      return;
    }
    this.onMessage(message as ClusterMessage, offset);
  }

  /** Sends to exactly these sockets. The rooms that are named after them can have other members. */
  private deliver(packet: Packet, ids: Set<string>, flags: BroadcastOptions["flags"]): void {
    const view = Object.create(this, { rooms: { value: new Map([["", ids]]) } }) as this;
    Adapter.prototype.broadcast.call(view, packet, { rooms: new Set([""]), except: new Set<string>(), flags });
  }

  private recovers(): boolean {
    return Boolean(this.nsp.server._opts.connectionStateRecovery);
  }

  /** Saves sessions when they begin and when their rooms change: a server that dies says nothing any more. */
  override addAll(id: string, rooms: Set<Room>): void {
    void super.addAll(id, rooms);
    this.changed(id);
  }

  override del(id: string, room: Room): void {
    void super.del(id, room);
    this.changed(id);
  }

  /** Socket.IO calls this for every socket that ends, after `persistSession` if its client may recover. */
  override delAll(id: string): void {
    super.delAll(id);
    if (this.persisted.delete(id)) return;
    const socket = this.nsp.sockets.get(id);
    const { pid } = (socket ?? {}) as { pid?: string };
    if (!socket || !pid) return;
    // `leaveAll` comes here, too; that socket is still connected afterwards.
    queueMicrotask(() => {
      if (socket.connected) this.changed(id);
      else this.channel.say({ nsp: this.nsp.name, ended: id }, `session:${pid}`).catch((wrong: unknown) => {
        warn(`roomcast: the end of a session is not stored: ${String(wrong)}`);
      });
    });
  }

  private changed(id: string): void {
    if (!this.recovers()) return;
    this.unsaved.add(id);
    if (this.unsaved.size === 1) setImmediate(() => { this.save(); });
  }

  private save(): void {
    for (const id of this.unsaved) {
      const socket = this.nsp.sockets.get(id);
      const { pid } = (socket ?? {}) as { pid?: string };
      if (socket?.connected && pid) this.keep({ sid: id, pid, uid: this.uid, rooms: [...socket.rooms], data: socket.data as unknown });
    }
    this.unsaved.clear();
  }

  private keep(saved: Saved): void {
    this.channel.say({ nsp: this.nsp.name, saved }, `session:${saved.pid}`).catch((wrong: unknown) => {
      warn(`roomcast: \`socket.data\` is not stored: ${String(wrong)}`);
      const hasEnded = !saved.left && !this.nsp.sockets.has(saved.sid);
      if (saved.data !== undefined && !hasEnded) this.keep({ ...saved, data: undefined });
    });
  }

  override persistSession(session: Saved): void {
    this.persisted.add(session.sid);
    this.keep({ ...session, left: true });
  }

  override async restoreSession(pid: string, offset: string): Promise<Session> {
    const meanwhile: Missed[] = [];
    this.returning.add(meanwhile);
    try {
      // A place in the log: what came before it is read, what comes behind it is heard.
      const now = await this.channel.say({ nsp: this.nsp.name });
      const before = reaches(offset, now) ? undefined : await this.between(offset, now);
      const session = before && await this.recoverable(pid, now);
      if (!session || !await this.channel.passes(now)) return null as unknown as Session; // As Socket.IO wants it.
      // One socket per id: otherwise the end of the earlier one would hide the end of this one.
      const earlier = this.nsp.sockets.get(session.sid);
      earlier?._onclose("transport close");
      earlier?.conn.close();
      const behind = meanwhile.filter((one) => !reaches(now, one.offset));
      const missedPackets = [...before, ...behind].flatMap(({ packet, options, offset: at }) => (
        isKept(packet, options.flags) && isFor(session.rooms, options) ? [[...packet.data, at]] : []));
      // Those of ours that the log does not have yet come to it as to a socket that was never away.
      for (const { ids, options } of this.meant.values()) if (isFor(session.rooms, options)) ids.add(session.sid);
      return { ...session, data: session.data ?? {}, missedPackets };
    } finally {
      this.returning.delete(meanwhile);
    }
  }

  /** The saved session, unless it was ended on purpose or its client has been away for too long. */
  private async recoverable(pid: string, now: string): Promise<Saved | undefined> {
    let last = await this.lastIn(`session:${pid}`, now);
    if (last?.saved && !last.saved.left) {
      await sleep(ENDING_MS);
      last = await this.lastIn(`session:${pid}`, await this.channel.say({ nsp: this.nsp.name }));
    }
    if (!last?.saved) return undefined;
    const { saved } = last;
    let leftAt = last.at;
    if (!saved.left) {
      // If its server was killed, that happened before the heartbeat that is missing.
      const heartbeat = saved.uid === undefined ? undefined : await this.lastIn(`server:${saved.uid}`, now);
      leftAt = heartbeat ? Math.max(last.at, heartbeat.at + this.heartbeatInterval) : Date.now();
    }
    const kept = this.nsp.server._opts.connectionStateRecovery?.maxDisconnectionDuration ?? 0;
    return Date.now() - leftAt > kept ? undefined : saved;
  }

  /** The last record of a room and its time, from a node that has reached the offset `now`. */
  private async lastIn(room: string, now: string): Promise<(Said & { at: number }) | undefined> {
    for (let tries = 0; tries < BEHIND_TRIES_MAX; tries++) {
      const page = await this.channel.history(room);
      if (page && reaches(page.offset, now)) {
        const [last] = page.events;
        return last?.event ? { ...read(last.event)[0] as Said, at: last.at } : undefined;
      }
      await sleep(BEHIND_PAUSE_MS);
    }
    return undefined;
  }

  /** Broadcasts behind one offset, up to another one; undefined when some are not kept any more. */
  private between(after: string, last: string): Promise<Missed[] | undefined> {
    return new Promise((resolve) => {
      const found: Missed[] = [];
      const end = (all: Missed[] | undefined) => {
        follower.close();
        resolve(all);
      };
      const hear = ({ offset, event }: Followed__Output) => {
        const { nsp, message } = event?.event ? read(event.event)[0] as Said : {} as Partial<Said>;
        if (nsp === this.nsp.name && message?.type === MessageType.BROADCAST && message.data.requestId === undefined) {
          found.push({ packet: message.data.packet as Packet, options: message.data.opts, offset });
        }
        if (reaches(offset, last)) end(found);
      };
      const follower = new Follower(this.channel.nodes, this.channel.namespace, after, hear, () => { end(undefined); });
    });
  }
}

/** As servers tell it each other. */
function plain({ rooms, except = new Set(), flags = {} }: BroadcastOptions): Missed["options"] {
  return { rooms: [...rooms], except: [...except], flags };
}

function isKept({ type, id }: Packet, flags: BroadcastOptions["flags"]): boolean {
  return type === 2 && id === undefined && flags?.volatile === undefined;
}

/** Would a socket in these rooms have got it? */
function isFor(rooms: Room[], { rooms: to, except }: Missed["options"]): boolean {
  return (!to.length || rooms.some((room) => to.includes(room))) && !rooms.some((room) => except.includes(room));
}

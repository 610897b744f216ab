import type { Namespace, Socket } from "socket.io";
import { Adapter, MessageType, type BroadcastOptions, type Room, type Session } from "socket.io-adapter";
import { RoomcastError } from "../errors.js";
import { emitFromServer, takeAckId } from "../internals.js";
import { ownSockets } from "../own.js";
import type { Echo } from "./channel.js";
import { orEmpty } from "./codec.js";
import { Delivery, type Ack } from "./delivery.js";
import type { Hub, Member } from "./hub.js";
import { isReplayed, toOptions, toSelector, type Broadcast, type ChannelRecord, type Entry, type Message, type Packet } from "./records.js";
import { Sessions } from "./sessions.js";

/** How long a request waits for the cluster, in addition to the time that it takes to notice a dead server. */
const OUTAGE_MS = 20_000;
/** Socket.IO's timeout for the acknowledgements of `serverSideEmit`. */
const SERVER_ACK_MS = 5000;

/** The adapter of one namespace. Operations take effect here at once, and on other servers in log order. */
export class NamespaceAdapter extends Adapter implements Member {
  declare readonly nsp: Namespace;
  readonly uid: string;
  private readonly sessions: Sessions;
  private readonly delivery: Delivery;
  private readonly requestMs: number;
  private closed = false;

  constructor(nsp: Namespace, private readonly hub: Hub) {
    super(nsp);
    this.uid = hub.channel.uid;
    this.requestMs = hub.settings.heartbeatTimeout + OUTAGE_MS;
    this.sessions = new Sessions(nsp, hub);
    this.delivery = new Delivery(this, hub.channel, (socket, offset) => { this.sessions.sent(socket, offset); });
    hub.add(nsp.name, this);
    // A client that connected sooner would miss the broadcasts of other servers.
    nsp.use((_, next) => {
      if (hub.starting) void hub.starting.then(() => { next(); });
      else next();
    });
    nsp.prependListener("connect", (socket: Socket) => {
      if (nsp.adapter !== this) return;
      // A closed adapter receives no broadcasts, so the client must reconnect, and its session must not advance.
      if (this.closed || hub.channel.closed) process.nextTick(() => { this.sessions.drop(socket); });
      else this.delivery.connect(socket, this.sessions.connect(socket));
    });
  }

  override close(): Promise<void> {
    this.closed = true;
    this.sessions.close();
    return this.hub.remove(this.nsp.name, this);
  }

  override serverCount(): Promise<number> {
    return this.hub.channel.ready.then(() => 1 + this.hub.peers.uids.length);
  }

  override broadcast(packet: Packet, options: BroadcastOptions): void {
    const data = { packet, opts: toSelector(options) };
    if (!options.flags?.local) this.delivery.logged(this.record({ type: MessageType.BROADCAST, data }), data);
    else if (this.delivery.hasOffset(data)) this.delivery.logged({ nsp: this.nsp.name, local: data }, data);
    else this.delivery.direct(data);
  }

  /** Socket.IO expects one call of `counted` per server, also for a local broadcast. */
  override broadcastWithAck(packet: Packet, options: BroadcastOptions, counted: (clients: number) => void, ack: Ack): void {
    packet.id = takeAckId(this.nsp);
    const data: Broadcast = { packet, opts: toSelector(options) };
    if (options.flags?.local) {
      counted(this.delivery.direct(data, ack));
      void this.serverCount().then((servers) => { while (--servers) counted(0); });
      return;
    }
    data.requestId = this.hub.requests.add({
      timeoutMs: options.flags?.timeout ?? 0,
      onResponse: (message) => { counted(message?.type === MessageType.BROADCAST_CLIENT_COUNT ? message.data.clientCount : 0); },
      onAck: ack,
    });
    const clients = this.delivery.logged(this.record({ type: MessageType.BROADCAST, data }), data, ack);
    if (clients !== undefined) counted(clients);
  }

  override addSockets(options: BroadcastOptions, rooms: Room[]): void {
    if (!options.flags?.local) this.announce({ type: MessageType.SOCKETS_JOIN, data: { opts: toSelector(options), rooms } });
    super.addSockets(options, rooms);
  }

  override delSockets(options: BroadcastOptions, rooms: Room[]): void {
    if (!options.flags?.local) this.announce({ type: MessageType.SOCKETS_LEAVE, data: { opts: toSelector(options), rooms } });
    super.delSockets(options, rooms);
  }

  override disconnectSockets(options: BroadcastOptions, close: boolean): void {
    if (!options.flags?.local) this.announce({ type: MessageType.DISCONNECT_SOCKETS, data: { opts: toSelector(options), close } });
    super.disconnectSockets(options, close);
  }

  /** Never rejects, because applications that were written for one server do not expect that. */
  override fetchSockets(options: BroadcastOptions): Promise<unknown[]> {
    const { hub } = this;
    let sockets: unknown[] = ownSockets(this, options);
    if (options.flags?.local || (!hub.starting && !hub.peers.uids.length)) return Promise.resolve(sockets);
    return new Promise((resolve) => {
      const requestId = hub.requests.add({
        timeoutMs: options.flags?.timeout ?? this.requestMs,
        onResponse: (message) => {
          if (message?.type === MessageType.FETCH_SOCKETS_RESPONSE) sockets = sockets.concat(message.data.sockets);
        },
        onEnd: (missing) => {
          if (missing) hub.channel.report(new RoomcastError("timeout", `fetchSockets omits ${String(missing)} servers that did not respond`));
          resolve(sockets);
        },
      });
      this.request(requestId, { type: MessageType.FETCH_SOCKETS, data: { opts: toSelector(options), requestId } });
    });
  }

  override serverSideEmit(packet: unknown[]): void {
    if (typeof packet.at(-1) !== "function") {
      this.send({ type: MessageType.SERVER_SIDE_EMIT, data: { packet } });
      return;
    }
    const ack = packet.pop() as Ack, responses: unknown[] = [];
    const requestId = this.hub.requests.add({
      timeoutMs: this.requestMs,
      patienceMs: SERVER_ACK_MS,
      onResponse: (message) => {
        if (message?.type === MessageType.SERVER_SIDE_EMIT_RESPONSE) responses.push(message.data.packet);
      },
      onEnd: (missing) => { ack(missing ? new Error(`timeout reached: missing ${String(missing)} responses`) : null, responses); },
    });
    this.request(requestId, { type: MessageType.SERVER_SIDE_EMIT, data: { packet, requestId } });
  }

  override addAll(id: string, rooms: Set<Room>): void {
    void super.addAll(id, rooms);
    this.sessions.changed(id);
  }

  override del(id: string, room: Room): void {
    void super.del(id, room);
    this.sessions.changed(id);
  }

  override delAll(id: string): void {
    super.delAll(id);
    this.sessions.leftAll(id);
  }

  override persistSession({ sid }: { sid: string }): void {
    this.sessions.persist(sid);
  }

  override restoreSession(pid: string, offset: string): Promise<Session> {
    return this.sessions.restore(pid, offset) as Promise<Session>;
  }

  refreshSessions(): void {
    this.sessions.refresh();
  }

  onGap(): void {
    for (const socket of [...this.nsp.sockets.values()]) this.sessions.drop(socket);
  }

  receive({ record, offset }: Entry, echoed: boolean): void {
    const { message } = record;
    if (record.server !== this.uid) {
      this.sessions.receive(record);
      if (message) this.execute(message, offset);
    } else if (!echoed && message?.type === MessageType.BROADCAST && isReplayed(message.data)) {
      // The broadcast was sent before a gap and logged after it.
      this.delivery.remote(message.data, offset);
    }
  }

  private execute({ type, data }: Message, offset: string): void {
    if (type === MessageType.BROADCAST) this.onBroadcast(data, offset);
    else if (type === MessageType.SOCKETS_JOIN) super.addSockets(toOptions(data.opts), data.rooms);
    else if (type === MessageType.SOCKETS_LEAVE) super.delSockets(toOptions(data.opts), data.rooms);
    else if (type === MessageType.DISCONNECT_SOCKETS) super.disconnectSockets(toOptions(data.opts), data.close);
    else if (type === MessageType.FETCH_SOCKETS) this.onFetch(toOptions(data.opts), data.requestId);
    else if (type === MessageType.SERVER_SIDE_EMIT) this.onServerSideEmit(data.packet, data.requestId);
  }

  private onBroadcast(broadcast: Broadcast, offset: string): void {
    const { requestId } = broadcast;
    if (requestId === undefined) {
      this.delivery.remote(broadcast, offset);
      return;
    }
    broadcast.packet.id = takeAckId(this.nsp);
    const clientCount = this.delivery.remote(broadcast, offset, (packet) => {
      this.send({ type: MessageType.BROADCAST_ACK, data: { requestId, packet } });
    });
    this.send({ type: MessageType.BROADCAST_CLIENT_COUNT, data: { requestId, clientCount } });
  }

  private onFetch(options: BroadcastOptions, requestId: string): void {
    const respond = (sockets: unknown[]) => this.send({ type: MessageType.FETCH_SOCKETS_RESPONSE, data: { requestId, sockets } });
    // The `sessionStore` of express-session has circular references.
    const sockets = ownSockets(this, options).map(({ id, handshake, rooms, data }) => (
      { id, handshake: { ...handshake, sessionStore: undefined }, rooms: [...rooms], data: data as unknown }));
    if (!respond(sockets)) respond(sockets.map((one) => ({ ...one, handshake: orEmpty(one.handshake), data: orEmpty(one.data) })));
  }

  private onServerSideEmit(args: unknown[], requestId: string | undefined): void {
    const ack = (packet: unknown) => {
      if (requestId !== undefined) this.send({ type: MessageType.SERVER_SIDE_EMIT_RESPONSE, data: { requestId, packet } });
      requestId = undefined;
    };
    emitFromServer(this.nsp, requestId === undefined ? args : [...args, ack]);
  }

  private request(id: string, message: Message): void {
    const echo: Echo = (entry) => { if (!entry) this.hub.requests.end(id); };
    if (!this.hub.channel.send(this.record(message), echo)) process.nextTick(echo);
  }

  private announce(message: Message): void {
    this.sessions.announce(this.record(message));
  }

  private send(message: Message): boolean {
    return this.hub.channel.send(this.record(message));
  }

  private record(message: Message): ChannelRecord {
    return { nsp: this.nsp.name, message };
  }
}

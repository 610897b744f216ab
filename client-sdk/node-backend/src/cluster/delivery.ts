import type { Namespace, Socket } from "socket.io";
import { MessageType, type Adapter } from "socket.io-adapter";
import { encodeFrames, noteBroadcast, optionsOf } from "../internals.js";
import { ownSockets } from "../own.js";
import type { Channel } from "./channel.js";
import { SendQueue, type Frames, type Slot } from "./queue.js";
import { isReplayed, selects, toOptions, type Broadcast, type ChannelRecord, type Entry, type Packet } from "./records.js";

export type Ack = (...values: unknown[]) => void;
interface Pending { broadcast: Broadcast; slots: Map<Socket, Slot | undefined> }

const NOTHING: Frames = { frames: [], options: undefined };

/**
 * Writes the broadcasts of one namespace to this server's sockets. The methods return the number of recipients.
 *
 * An own broadcast selects its recipients at once, and reserves a place on their connections until it comes back from the
 * log. A broadcast of another server that arrives in the meantime is earlier in the log, so it overtakes those places.
 */
export class Delivery {
  private readonly nsp: Namespace;
  private readonly pending = new Set<Pending>();
  /** The slot that a socket's CONNECT packet waits for. Namespaces share a connection. */
  private readonly connectAfter = new WeakMap<Socket, Slot | undefined>();

  constructor(
    private readonly adapter: Adapter,
    private readonly channel: Channel,
    private readonly onSent: (socket: Socket, offset: string) => void,
  ) {
    this.nsp = adapter.nsp as Namespace;
  }

  hasOffset(broadcast: Broadcast): boolean {
    return Boolean(optionsOf(this.nsp.server).connectionStateRecovery) && isReplayed(broadcast);
  }

  /** Sends a recovered socket the events that it missed during the middlewares, and the pending broadcasts. */
  connect(socket: Socket, missed: unknown[][]): void {
    const queue = this.queueOf(socket);
    this.connectAfter.set(socket, queue.last);
    if (!socket.recovered) return;
    for (const data of missed) queue.insert(this.encode({ type: 2, data }), queue.last);
    for (const { broadcast, slots } of this.pending) {
      if (isReplayed(broadcast) && selects(broadcast.opts, socket.rooms)) slots.set(socket, queue.reserve(this.nsp.name));
    }
  }

  /** Sends an own broadcast that needs no log. */
  direct({ packet, opts }: Broadcast, ack?: Ack): number {
    const { frames, options } = this.encode(packet, opts.flags?.compress);
    return this.each({ packet, opts }, ack, ({ conn }) => {
      for (const frame of frames) conn.write(frame, options);
    });
  }

  /** Sends an own broadcast through the log. Returns undefined if it cannot be serialised or queued. */
  logged(record: ChannelRecord, broadcast: Broadcast, ack?: Ack): number | undefined {
    const pending: Pending = { broadcast, slots: new Map() };
    if (!this.channel.send(record, (entry) => { this.complete(pending, entry); })) return undefined;
    this.pending.add(pending);
    // `onAnyOutgoing` listeners expect an offset. The real one is not known yet.
    const packet = this.stamp(broadcast, this.channel.position);
    return this.each({ packet, opts: broadcast.opts }, ack, (socket) => pending.slots.set(socket, this.queueOf(socket).reserve(this.nsp.name)));
  }

  /** Sends the broadcast of another server or of an emitter. */
  remote(broadcast: Broadcast, offset: string, ack?: Ack): number {
    const packet = this.stamp(broadcast, offset), { opts } = broadcast, hasOffset = this.hasOffset(broadcast);
    let frames: Frames | undefined;
    return this.each({ packet, opts }, ack, (socket) => {
      if (hasOffset) this.onSent(socket, offset);
      this.queueOf(socket).insert(frames ??= this.encode(packet, opts.flags?.compress), this.connectAfter.get(socket));
    });
  }

  private complete(pending: Pending, entry: Entry | undefined): void {
    this.pending.delete(pending);
    if (!pending.slots.size) return;
    // The logged copy is used, because the application may have changed the arguments since the emit.
    const { record: { message, local } = {}, offset = "" } = entry ?? {};
    const logged = message?.type === MessageType.BROADCAST ? message.data : local;
    const frames = logged ? this.encode(this.stamp(logged, offset), logged.opts.flags?.compress) : NOTHING;
    const hasOffset = logged && this.hasOffset(logged);
    for (const [socket, slot] of pending.slots) {
      if (hasOffset) this.onSent(socket, offset);
      if (slot) this.queueOf(socket).fill(slot, frames);
    }
  }

  private each({ packet, opts }: Broadcast, ack: Ack | undefined, write: (socket: Socket) => void): number {
    const sockets = ownSockets(this.adapter, toOptions(opts));
    // Listeners run last: if one emits, its event is later in the log, and must be later on every connection.
    for (const socket of sockets) if (!opts.flags?.volatile || socket.conn.transport.writable) write(socket);
    for (const socket of sockets) noteBroadcast(socket, packet, ack);
    return sockets.length;
  }

  private queueOf(socket: Socket): SendQueue {
    return SendQueue.of(socket, this.channel.backlog);
  }

  private stamp(broadcast: Broadcast, offset: string): Packet {
    const { packet } = broadcast;
    return this.hasOffset(broadcast) ? { ...packet, data: [...packet.data, offset] } : packet;
  }

  private encode(packet: Packet, compress?: boolean): Frames {
    const options = { preEncoded: true, compress };
    return { frames: encodeFrames(this.adapter, { ...packet, nsp: this.nsp.name }, options), options };
  }
}

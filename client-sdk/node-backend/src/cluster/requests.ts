import { randomBytes } from "node:crypto";
import { MessageType } from "socket.io-adapter";
import type { Channel } from "./channel.js";
import type { Peers } from "./peers.js";
import { requestIn, type ChannelRecord, type Message } from "./records.js";

export interface Request {
  timeoutMs: number;
  /** Ends the request early if a peer is alive but has not responded this long after the request was logged. */
  patienceMs?: number;
  /** Called once per peer. There is no message if the peer is gone or does not have the namespace. */
  onResponse: (message?: Message) => void;
  /** Called for each acknowledgement of a peer's client. */
  onAck?: (value: unknown) => void;
  onEnd?: (missingPeers: number) => void;
}

interface Open extends Request {
  timer: NodeJS.Timeout;
  /** Unset until the peers are known. */
  missing?: Set<string>;
  /** How many acknowledgements each peer still has to forward. */
  acks: Map<string, number>;
  overdueAt?: number;
  probed?: boolean;
}

/** The requests of this server that wait for responses from its peers. */
export class Requests {
  private readonly open = new Map<string, Open>();

  constructor(private readonly channel: Channel, private readonly peers: Peers) {
    channel.on("entry", ({ record }) => { this.receive(record); });
  }

  /** Whether a peer has yet to respond to a request. */
  get waiting(): boolean {
    return [...this.open.values()].some(({ missing }) => missing?.size !== 0);
  }

  /** Returns the id that the request's message must carry. */
  add(request: Request): string {
    const id = randomBytes(8).toString("hex");
    const open: Open = { ...request, acks: new Map(), timer: setTimeout(() => { this.end(id); }, request.timeoutMs) };
    this.open.set(id, open);
    void this.channel.ready.then(() => {
      open.missing = new Set(this.peers.uids);
      if (!open.missing.size || this.channel.closed) this.end(id);
    });
    return id;
  }

  end(id: string): void {
    const open = this.open.get(id);
    if (!open) return;
    this.open.delete(id);
    clearTimeout(open.timer);
    open.onEnd?.(open.missing?.size ?? 1);
  }

  endAll(): void {
    for (const id of [...this.open.keys()]) this.end(id);
  }

  peerGone(uid: string): void {
    for (const id of [...this.open.keys()]) this.respond(id, uid);
  }

  /** Tells a peer that does not respond from a peer that is dead: only the former still sends heartbeats. */
  checkOverdue(): void {
    let probe = false;
    for (const [id, open] of this.open) {
      const { overdueAt = Infinity, missing = [] } = open;
      if (Date.now() < overdueAt) continue;
      if ([...missing].some((uid) => this.peers.seenAt(uid) > overdueAt)) this.end(id);
      else if (!open.probed) probe = open.probed = true;
    }
    if (probe) void this.peers.pulse("hello");
  }

  private receive(record: ChannelRecord): void {
    const { message, absent, server = "" } = record;
    if (server === this.channel.uid) {
      const open = this.open.get(requestIn(record) ?? "");
      if (open?.patienceMs) open.overdueAt = Date.now() + open.patienceMs;
    } else if (absent !== undefined) this.respond(absent, server);
    else if (message?.data && "requestId" in message.data) this.respond(message.data.requestId ?? "", server, message);
  }

  private respond(id: string, uid: string, message?: Message): void {
    const open = this.open.get(id);
    if (!open?.missing) return;
    if (message?.type === MessageType.BROADCAST_ACK) {
      const expected = open.acks.get(uid);
      if (!expected) return;
      open.acks.set(uid, expected - 1);
      open.onAck?.(message.data.packet);
    } else if (open.missing.delete(uid)) {
      if (message?.type === MessageType.BROADCAST_CLIENT_COUNT) open.acks.set(uid, message.data.clientCount);
      open.onResponse(message);
    }
    if (!open.missing.size && ![...open.acks.values()].some(Boolean)) this.end(id);
  }
}

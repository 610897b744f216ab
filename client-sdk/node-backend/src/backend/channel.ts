import type { Packet } from "../protocol/roomcast/v1/Packet.js";
import type { Uplink } from "./uplink.js";

/** The numbers of `Packet.Kind`. */
export const Kind = { EVENT: 0, ACK: 1, VOLATILE_EVENT: 2, FRAGMENT: 3, CLOSE: 4, RECONNECT: 5 } as const;
/** The largest packet that a node buffers for a client. */
export const PACKET_BYTES_MAX = 64 * 1024 * 1024;
/** The most packets that wait in this process for one client. */
const UNCONFIRMED_MAX = 256 * 1024;
const FRAGMENT_BYTES_MAX = 128 * 1024;

/**
 * The ordered path to one client, which bypasses the log. Two rules keep its packets in program order with logged events
 * (docs/internals/design.md, "Channels"). A packet waits until its namespace's earlier operations are committed. Before an
 * event for this client enters the log, its unconfirmed packets enter the log too.
 */
export class Channel {
  /** The sequence number of the client's last packet that this object has handled. */
  handled = 0;
  /** The packets after `confirmed`. */
  private unconfirmed: Packet[] = [];
  /** The packets up to here wait for no operation. */
  private released = 0;
  /** The packets up to here were submitted to the log. */
  private logged = 0;
  private checksWithoutProgress = 0;

  constructor(
    private readonly uplink: Uplink,
    private readonly namespace: string,
    private readonly socket: string,
    readonly id: number,
    public route: number,
    private confirmed: number,
  ) {}

  get isFull(): boolean {
    return this.unconfirmed.length >= UNCONFIRMED_MAX;
  }

  push(kind: (typeof Kind)[keyof typeof Kind], json = "", attachments: readonly Buffer[] = [], ackId?: number): void {
    let data = attachments.length ? Buffer.concat([Buffer.from(json), ...attachments]) : Buffer.from(json);
    // Each fragment must fit into a logged event.
    const size = Math.min(FRAGMENT_BYTES_MAX, Math.ceil(this.uplink.limits.eventBytesMax / 2));
    for (; data.length > size; data = data.subarray(size)) this.append(Kind.FRAGMENT, data.subarray(0, size), [], undefined);
    const last = this.append(kind, data, attachments.map(({ length }) => length), ackId);
    this.uplink.outgoing.watch(this);
    this.uplink.operations.afterCommit(this.namespace, () => { this.release(last); });
  }

  private append(kind: Packet["kind"], data: Buffer, attachmentLengths: number[], ackId: number | undefined): number {
    const sequence = this.confirmed + this.unconfirmed.length + 1;
    this.unconfirmed.push({ socket: this.socket, channel: this.id, sequence, kind, ackId, data, attachmentLengths, after: undefined });
    return sequence;
  }

  private between(after: number, through: number): Packet[] {
    return this.unconfirmed.slice(Math.max(0, after - this.confirmed), Math.max(0, through - this.confirmed));
  }

  private release(through: number): void {
    for (const packet of this.between(this.released, through)) {
      packet.after = this.uplink.operations.offset(this.namespace);
      if (Number(packet.sequence) > this.logged) this.uplink.outgoing.send(this.route, packet);
    }
    this.released = through;
  }

  /** Call before submitting an operation that this client will notice. */
  logUnconfirmed(): void {
    if (!this.unconfirmed.length) return;
    for (const packet of this.between(this.logged, Infinity)) this.uplink.operations.submit({ namespace: this.namespace, packet }, "ordered");
    this.logged = this.confirmed + this.unconfirmed.length;
  }

  confirm(through: number): void {
    if (through <= this.confirmed) return;
    this.unconfirmed.splice(0, through - this.confirmed);
    [this.confirmed, this.checksWithoutProgress] = [through, 0];
    if (!this.unconfirmed.length) this.uplink.outgoing.busy.delete(this);
  }

  resend(): void {
    for (const packet of this.between(0, this.released)) this.uplink.outgoing.send(this.route, packet);
  }

  /** Resends after 2, 4 and then every 8 checks without progress. */
  checkProgress(): void {
    const checks = ++this.checksWithoutProgress;
    if (checks === 2 || checks === 4 || checks % 8 === 0) this.resend();
  }

  close(): void {
    this.unconfirmed = [];
    this.uplink.outgoing.busy.delete(this);
  }
}

import { warn } from "../nodes.js";
import type { Channel } from "./channel.js";
import { PULSES_ROOM, type ChannelRecord } from "./records.js";

/** A slower round trip through the log means that the cluster had trouble, which may have silenced the peers too. */
const STALL_MS = 1000;

/** Tracks the other servers of the channel. A server sends one heartbeat for all its namespaces. */
export class Peers {
  /** When each server was last seen, by its ID. */
  private readonly peers = new Map<string, number>();
  private stalledAt = 0;
  /** The end of the last round trip that took longer than `timeoutMs`. The other servers have queued their records meanwhile. */
  private outageEndedAt = 0;
  private pulsedAt = 0;
  private pulsing = false;

  constructor(
    private readonly channel: Channel,
    private readonly timeoutMs: number,
    private readonly isServing: () => boolean,
    private readonly onGone: (uid: string) => void,
  ) {
    channel.on("pastPulse", ({ server = "", pulse }, at) => {
      if (pulse === "closed") this.peers.delete(server);
      else if (Date.now() - at < timeoutMs) this.peers.set(server, Math.min(at, Date.now()));
    });
    channel.on("entry", ({ record }) => { this.receive(record); });
  }

  get uids(): string[] {
    return [...this.peers.keys()];
  }

  seenAt(uid: string): number {
    return this.peers.get(uid) ?? 0;
  }

  /** Sends a heartbeat if the last one has come back and is at least this old. */
  pulseAfter(ms: number): void {
    if (!this.pulsing && Date.now() - this.pulsedAt >= ms) void this.pulse("alive");
  }

  /** Sends a heartbeat. Silent peers expire only when it comes back, which proves that the log works. */
  async pulse(pulse: NonNullable<ChannelRecord["pulse"]>): Promise<void> {
    const sentAt = this.pulsedAt = Date.now();
    this.pulsing = true;
    const echo = await new Promise((resolve) => {
      this.channel.send({ nsp: "", pulse }, resolve, [PULSES_ROOM, `server:${this.channel.uid}`]);
    });
    this.pulsing = false;
    if (!echo || Date.now() - sentAt > STALL_MS) this.stalledAt = Date.now();
    // Without an echo, this server has had a gap of its own, which may have hidden a peer's goodbye.
    if (echo && Date.now() - sentAt > this.timeoutMs) this.outageEndedAt = Date.now();
    for (const [uid, seenAt] of this.peers) if (sentAt - Math.max(seenAt, this.stalledAt) > this.timeoutMs) this.vanished(uid, seenAt);
  }

  /**
   * A server that has not returned from an outage has lost its queue, which is a gap. At other times, a killed server loses
   * only its last round trip, as if it had died just before those emits, and its clients can recover.
   */
  private vanished(uid: string, seenAt: number): void {
    this.remove(uid);
    if (seenAt <= this.outageEndedAt) this.channel.send({ nsp: "", lost: uid });
    else warn(`roomcast: the adapter server ${uid} has vanished without \`io.close()\`, so its last broadcasts may be lost`);
  }

  private receive({ server, pulse, lost }: ChannelRecord): void {
    if (lost !== undefined && this.peers.has(lost)) this.remove(lost);
    if (server === undefined || server === this.channel.uid) return;
    if (pulse === "closed") this.remove(server);
    else if (pulse || this.peers.has(server)) this.peers.set(server, Date.now());
    if (pulse === "hello" && this.isServing()) void this.pulse("alive");
  }

  private remove(uid: string): void {
    this.peers.delete(uid);
    this.onGone(uid);
  }
}

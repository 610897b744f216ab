import { setTimeout as sleep } from "node:timers/promises";
import { RoomcastError } from "../errors.js";
import type { NodesOptions } from "../nodes.js";
import { within } from "../sending.js";
import type { BacklogOptions } from "./backlog.js";
import { Channel } from "./channel.js";
import { Journals } from "./journal.js";
import { Peers } from "./peers.js";
import { PULSES_ROOM, requestIn, type Entry } from "./records.js";
import { Requests } from "./requests.js";

export interface Settings extends NodesOptions, BacklogOptions { channel: string; heartbeatInterval: number; heartbeatTimeout: number }

/** The adapter of one namespace. */
export interface Member {
  receive: (entry: Entry, echoed: boolean) => void;
  /** Disconnects all clients, because they may have missed events. */
  onGap: () => void;
  refreshSessions: () => void;
}

const TICK_MS = 250;
/** How long `io.close()` waits for records and requests in progress, and then for its last heartbeat. */
const DRAIN_MS = 5000, FAREWELL_MS = 1000, DRAIN_POLL_MS = 5;
const REFRESH_MS_MIN = 500, REFRESH_MS_MAX = 30_000;

/** Holds what the namespaces of one server share, routes records to them, and runs the periodic work. */
export class Hub {
  readonly channel: Channel;
  readonly peers: Peers;
  readonly requests: Requests;
  readonly journals: Journals;
  /** Resolves when the server follows the channel and has announced itself. Unset afterwards. */
  starting: Promise<void> | undefined;
  private closing: Promise<void> | undefined;
  /** The age at which a session is saved again, so that the retention never removes the session of a connected client. */
  refreshMs = REFRESH_MS_MIN;
  private readonly members = new Map<string, Member>();
  private readonly timer: NodeJS.Timeout;
  /** The last server that was reported as lost. Several servers can report it at once. */
  private lastLost: string | undefined;
  private measuring = false;
  private measuredAt = 0;

  constructor(readonly settings: Settings, private readonly recovers: () => boolean) {
    const channel = this.channel = new Channel(settings, settings.channel);
    this.peers = new Peers(channel, settings.heartbeatTimeout, () => this.members.has("/"), (uid) => { this.requests.peerGone(uid); });
    this.requests = new Requests(channel, this.peers);
    this.journals = new Journals(channel);
    channel.on("entry", (entry, echoed) => { this.route(entry, echoed); }).on("gap", () => {
      this.onGap("they expired or the cluster was restored from a backup");
    }).on("mismatch", () => { this.dropClients(); });
    this.starting = this.peers.pulse("hello").then(() => { this.starting = undefined; });
    this.timer = setInterval(() => { this.tick(); }, Math.min(TICK_MS, settings.heartbeatInterval));
  }

  add(nsp: string, member: Member): void {
    this.members.set(nsp, member);
  }

  async remove(nsp: string, member: Member): Promise<void> {
    if (this.members.get(nsp) === member) this.members.delete(nsp);
    if (!this.members.size) await (this.closing ??= this.close());
  }

  private route(entry: Entry, echoed: boolean): void {
    const { record } = entry, member = this.members.get(record.nsp), absent = requestIn(record);
    if (record.lost !== undefined && record.lost !== this.lastLost) {
      this.lastLost = record.lost;
      this.onGap("another server has vanished during an outage, with its queue");
    } else if (member) member.receive(entry, echoed);
    else if (absent && record.server && record.server !== this.channel.uid) this.channel.send({ nsp: "", absent });
  }

  private onGap(reason: string): void {
    this.channel.report(new RoomcastError("gap", `the adapter has missed events, because ${reason}; its clients reconnect with new sessions`));
    this.dropClients();
  }

  private dropClients(): void {
    this.requests.endAll();
    for (const member of [...this.members.values()]) member.onGap();
  }

  private tick(): void {
    const recovers = this.recovers();
    const interval = Math.min(this.settings.heartbeatInterval, recovers ? this.refreshMs : Infinity);
    this.peers.pulseAfter(this.requests.waiting ? Math.min(interval, 2 * TICK_MS) : interval - TICK_MS / 2);
    this.requests.checkOverdue();
    if (!recovers || this.starting) return;
    for (const member of this.members.values()) member.refreshSessions();
    if (!this.measuring && Date.now() - this.measuredAt >= interval) void this.measureRetention();
  }

  /** The age of the oldest retained heartbeat is a lower bound for the retention, whichever setting limits it. */
  private async measureRetention(): Promise<void> {
    this.measuring = true;
    const oldest = await this.channel.read(PULSES_ROOM, "oldest");
    const retainedMs = oldest ? this.channel.time - oldest.at : 0;
    this.refreshMs = Math.min(Math.max(retainedMs / 4, REFRESH_MS_MIN), REFRESH_MS_MAX);
    this.measuredAt = Date.now();
    this.measuring = false;
  }

  /** `disconnect` handlers may still fetch sockets, and emit once they have the result. */
  private async close(): Promise<void> {
    const deadline = Date.now() + DRAIN_MS;
    do await sleep(DRAIN_POLL_MS); while ((!this.channel.idle || this.requests.waiting) && Date.now() < deadline);
    clearInterval(this.timer);
    this.requests.endAll();
    await sleep(0);
    await within(FAREWELL_MS, this.peers.pulse("closed"));
    this.channel.close();
    this.requests.endAll();
  }
}

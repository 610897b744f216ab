import { setTimeout as sleep } from "node:timers/promises";
import type { Namespace } from "socket.io";
import { MessageType, type Room } from "socket.io-adapter";
import { reaches, sameLog } from "../follower.js";
import { optionsOf } from "../internals.js";
import type { Hub } from "./hub.js";
import type { Journal } from "./journal.js";
import { isReplayed, selects, type ChannelRecord, type Entry, type Message, type SavedSession } from "./records.js";

/** How long the server of a session that still looks connected is given to report that the session has ended. */
const ENDING_MS = 1000;

/** One attempt of a client to recover its session. It lasts until the socket has passed the middlewares. */
export class Recovery {
  readonly startedAt = Date.now();
  /** The offset up to which the log was replayed. */
  private replayed: string;
  /** The offset up to which the saved rooms reflect the operations of other servers. */
  private readonly through: string;

  private constructor(
    private readonly hub: Hub,
    private readonly nsp: string,
    readonly journal: Journal,
    readonly saved: SavedSession,
    private readonly savedAt: string,
    /** The client needs the events after this offset. */
    readonly from: string,
    /** The offset that the client has once it has received the replayed events. */
    public last: string,
  ) {
    this.through = saved.through ?? savedAt;
    this.replayed = reaches(from, this.through) ? this.through : from;
  }

  /** Finds a session and reads the log that it needs. Returns undefined if the session has ended or expired. */
  static async load(hub: Hub, nsp: Namespace, journal: Journal, pid: string, offset: string): Promise<Recovery | undefined> {
    const { channel } = hub;
    const newest = async () => (await channel.sync() ? journal.newest(`session:${pid}`) : undefined);
    let found = await newest();
    if (found?.record.saved && !found.record.saved.left) {
      // The retention may be short, so the log is read during the pause.
      await Promise.all([journal.extend(found.record.saved.through ?? found.offset), sleep(ENDING_MS)]);
      found = await newest();
    }
    const saved = found?.record.saved;
    if (!found || !saved || found.record.nsp !== nsp.name) return undefined;

    let leftAt = found.at;
    if (!saved.left) {
      // If the server was killed, that happened before its first missing heartbeat.
      const heartbeat = saved.uid === undefined ? undefined : await journal.newest(`server:${saved.uid}`);
      leftAt = heartbeat ? Math.max(leftAt, heartbeat.at + hub.settings.heartbeatInterval) : channel.time;
    }
    if (channel.time - leftAt > (optionsOf(nsp.server).connectionStateRecovery?.maxDisconnectionDuration ?? 0)) return undefined;

    const from = new Map(saved.silences).get(offset) ?? offset, { since = from } = saved;
    if (!reaches(channel.position, found.offset) && !await channel.sync()) return undefined;
    // A restore may have discarded events or a logout, so no session survives one.
    if (!sameLog(from, channel.position) || !sameLog(since, from) || !reaches(channel.position, from)) return undefined;
    const recovery = new Recovery(hub, nsp.name, journal, saved, found.offset, reaches(from, since) ? from : since, offset);
    await journal.extend(recovery.replayed);
    return recovery;
  }

  /**
   * Returns the events that the client has missed since the last call, and applies joins and leaves to `rooms`. Returns a reason
   * instead if the session cannot continue. `pending` are operations that are not in the log yet.
   */
  replay(rooms: Set<Room>, pending: Iterable<ChannelRecord> = []): unknown[][] | "gap" | "ended" {
    const entries = this.journal.after(this.replayed), missed: unknown[][] = [];
    if (!entries) return "gap";
    this.replayed = this.hub.channel.position;
    for (const entry of entries) {
      const { record: { nsp, message, local, server, ended, lost }, offset } = entry;
      if (lost !== undefined) return "gap";
      if (nsp !== this.nsp) continue;
      if (ended === this.saved.sid) return "ended";
      const broadcast = message?.type === MessageType.BROADCAST ? message.data : server === this.saved.uid && local;
      if (broadcast) {
        if (!isReplayed(broadcast) || !selects(broadcast.opts, rooms) || reaches(this.from, offset)) continue;
        missed.push([...broadcast.packet.data, offset]);
        this.last = offset;
      } else if (!this.wasApplied(entry) && !apply(message, rooms)) return "ended";
    }
    for (const { ended, message } of pending) if (ended === this.saved.sid || !apply(message, rooms)) return "ended";
    return missed;
  }

  /** A server applies its own operations before it logs them, and those of others when it reads them. */
  private wasApplied({ record, offset }: Entry): boolean {
    return reaches(record.server === this.saved.uid ? this.savedAt : this.through, offset);
  }
}

/** Applies a join or a leave to the rooms of a session. Returns false if the message disconnects the session. */
function apply(message: Message | undefined, rooms: Set<Room>): boolean {
  if (!message?.data || !("opts" in message.data) || !selects(message.data.opts, rooms)) return true;
  if (message.type === MessageType.SOCKETS_JOIN) for (const room of message.data.rooms) rooms.add(room);
  if (message.type === MessageType.SOCKETS_LEAVE) for (const room of message.data.rooms) rooms.delete(room);
  return message.type !== MessageType.DISCONNECT_SOCKETS;
}

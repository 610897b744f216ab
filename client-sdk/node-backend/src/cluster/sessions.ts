import type { Namespace, Socket } from "socket.io";
import type { Session } from "socket.io-adapter";
import { RoomcastError } from "../errors.js";
import { isOffset } from "../follower.js";
import { endSocket, privateIdOf } from "../internals.js";
import { isEncodable } from "../sending.js";
import type { Hub } from "./hub.js";
import type { ChannelRecord, Entry, SavedSession, Silence } from "./records.js";
import { Recovery } from "./recovery.js";

interface Live {
  socket: Socket;
  pid: string;
  generation: number;
  since: string;
  /** The offset of the last event that was sent to the client, and its time. */
  last: string | undefined;
  lastAt: number;
  silences: Silence[];
  /** Infinite while a save is in progress. */
  savedAt: number;
  /** Set once `socket.data` could not be serialised, so that refreshes do not repeat the error. */
  omitData?: boolean;
}

const SILENCES_MAX = 4;
/** How long the log is buffered for a recovered socket that is still in the middlewares. */
const MIDDLEWARES_MS_MAX = 60_000;

/** Saves the sessions of one namespace while their clients are connected, because a killed server cannot save anything. */
export class Sessions {
  private readonly live = new Map<string, Live>();
  private readonly arriving = new Map<string, Recovery>();
  private readonly unsaved = new Set<Live>();
  /** This server's joins, leaves and disconnects that have not come back from the log yet. */
  private readonly pending = new Set<ChannelRecord>();

  constructor(private readonly nsp: Namespace, private readonly hub: Hub) {}

  async restore(pid: string, offset: string): Promise<Session | undefined> {
    if (!isOffset(offset) || !isEncodable(pid)) return undefined;
    await this.hub.starting;
    const journal = this.hub.journals.acquire();
    const recovery = await Recovery.load(this.hub, this.nsp, journal, pid, offset);
    const rooms = new Set(recovery?.saved.rooms), missedPackets = recovery?.replay(rooms);
    if (!recovery || !Array.isArray(missedPackets) || this.arriving.has(recovery.saved.sid)) {
      this.hub.journals.release(journal);
      return undefined;
    }
    const { sid, data } = recovery.saved, earlier = this.nsp.sockets.get(sid);
    // One socket per id: otherwise the end of the earlier socket would remove the rooms of this one.
    if (earlier) this.drop(earlier);
    this.arriving.set(sid, recovery);
    return { sid, pid, rooms: [...rooms], data: data ?? {}, missedPackets };
  }

  /** Starts to save a socket's session. Returns the events that a recovered socket has missed during the middlewares. */
  connect(socket: Socket): unknown[][] {
    const pid = privateIdOf(socket), { position } = this.hub.channel;
    if (!pid) return [];
    const recovery = this.arriving.get(socket.id), rooms = new Set(socket.rooms);
    const missed = socket.recovered ? recovery?.replay(rooms, this.pending) ?? "gap" : [];
    this.stopArriving(socket.id);
    if (missed === "gap") {
      process.nextTick(() => { this.drop(socket); });
      return [];
    }
    // A client keeps the offset of its previous session until it receives an event.
    const { offset } = socket.handshake.auth as { offset?: unknown }, brought = isOffset(offset) ? offset : undefined;
    this.live.set(socket.id, {
      socket, pid, lastAt: 0, savedAt: 0,
      generation: recovery ? (recovery.saved.generation ?? 0) + 1 : 0,
      since: recovery?.from ?? position,
      last: recovery?.last ?? brought,
      silences: recovery && brought ? [[brought, recovery.from]] : [],
    });
    if (missed === "ended") {
      process.nextTick(() => socket.disconnect());
      return [];
    }
    for (const room of socket.rooms) if (!rooms.has(room)) void socket.leave(room);
    void socket.join([...rooms]); // This also saves the session.
    return missed;
  }

  /** Logs an operation that was applied to the connected sockets, and that must also apply to recovering ones. */
  announce(record: ChannelRecord, rooms?: string[]): void {
    if (this.hub.channel.send(record, () => this.pending.delete(record), rooms)) this.pending.add(record);
  }

  /** Notes an event for a client. The event may never arrive, so a long silence before it is remembered. */
  sent(socket: Socket, offset: string): void {
    const live = this.live.get(socket.id), { position, time } = this.hub.channel;
    if (live?.socket !== socket) return;
    if (live.last && time - live.lastAt > this.hub.refreshMs) live.silences = [...live.silences.slice(1 - SILENCES_MAX), [live.last, position]];
    live.last = offset;
    live.lastAt = time;
  }

  changed(id: string): void {
    const live = this.live.get(id);
    if (!live) return;
    live.omitData = false;
    if (!this.unsaved.size) {
      queueMicrotask(() => {
        for (const one of this.unsaved) if (this.live.get(one.socket.id) === one && one.socket.connected) this.save(one);
        this.unsaved.clear();
      });
    }
    this.unsaved.add(live);
  }

  refresh(): void {
    const now = Date.now();
    for (const live of this.live.values()) if (now - live.savedAt >= this.hub.refreshMs) this.save(live);
    for (const [id, { startedAt }] of this.arriving) if (now - startedAt > MIDDLEWARES_MS_MAX) this.stopArriving(id);
  }

  /** The socket closes for a reason that allows recovery. */
  persist(id: string): void {
    const live = this.live.get(id);
    this.live.delete(id);
    if (live) this.save({ ...live, omitData: false }, true);
  }

  /** The socket has left all rooms. Unless it was persisted or is still connected afterwards, it was ended on purpose. */
  leftAll(id: string): void {
    this.stopArriving(id);
    const live = this.live.get(id);
    if (!live) return;
    queueMicrotask(() => {
      if (this.live.get(id) !== live) return;
      if (live.socket.connected) this.changed(id);
      else {
        this.live.delete(id);
        this.announce({ nsp: this.nsp.name, ended: id }, [`session:${live.pid}`]);
      }
    });
  }

  /** Handles a record of another server about a session that also has a connection here. */
  receive({ saved, ended }: ChannelRecord): void {
    if (ended !== undefined) this.nsp.sockets.get(ended)?.disconnect();
    const live = saved && this.live.get(saved.sid);
    if (!live) return;
    const hasMoved = saved.generation === undefined ? !saved.left : saved.generation >= live.generation;
    if (hasMoved) this.drop(live.socket);
    else this.changed(saved.sid);
  }

  /** Closes a connection as if the network had failed, and does not save the socket's session. */
  drop(socket: Socket): void {
    this.live.delete(socket.id);
    endSocket(socket);
    socket.conn.close(true);
  }

  close(): void {
    for (const id of this.arriving.keys()) this.stopArriving(id);
  }

  private stopArriving(id: string): void {
    const recovery = this.arriving.get(id);
    this.arriving.delete(id);
    if (recovery) this.hub.journals.release(recovery.journal);
  }

  private save(live: Live, left = false): void {
    const { socket, pid, generation, since, last, silences } = live, { channel } = this.hub;
    const nsp = this.nsp.name, target = [`session:${pid}`], through = channel.position;
    const saved: SavedSession = {
      sid: socket.id, pid, rooms: [...socket.rooms], data: socket.data, left, uid: channel.uid, generation, since, through,
      silences: last ? [...silences, [last, through]] : silences,
    };
    live.savedAt = Infinity;
    const echo = (entry?: Entry) => {
      if (entry) live.savedAt = Date.now();
      else if (!channel.closed && (left || this.live.get(socket.id) === live)) {
        // An empty record hides the previous one, whose rooms and data are out of date.
        channel.send({ nsp }, undefined, target);
        channel.report(new RoomcastError("session_not_saved", `the session of socket ${socket.id} was not saved and cannot be recovered`));
      }
    };
    live.omitData ||= !channel.send({ nsp, saved }, echo, target);
    if (live.omitData) channel.send({ nsp, saved: { ...saved, data: undefined } }, echo, target);
  }
}

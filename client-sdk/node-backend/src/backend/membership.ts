import type { Socket } from "socket.io";
import { Adapter } from "socket.io-adapter";
import { RoomcastError } from "../errors.js";
import { reaches } from "../follower.js";
import type { Target } from "../protocol/roomcast/v1/Target.js";
import { PRIVATE_PREFIX, visible } from "../rooms.js";
import { isEncodable } from "../sending.js";
import { chunks, NAMES_MAX } from "./batches.js";
import { isDropped } from "./quiet.js";
import type { Uplink } from "./uplink.js";

const OFFSET = /^[0-9a-z]{1,13}(\.[0-9a-z]{1,13}\.[0-9a-z]{1,7}){1,2}$/;

/** Converts a room to its name in the log. A client can send an object that has no text, which gets the invalid empty name. */
export function nameOf(room: unknown): string {
  try {
    return String(room);
  } catch {
    return "";
  }
}

/** Returns why no socket can be in a room, if there is a reason. */
export function invalidity(room: string, { limits: { roomNameBytesMax } }: Uplink): string | undefined {
  if (!room || !isEncodable(room)) return "its name is empty or not valid Unicode";
  if (room.startsWith(PRIVATE_PREFIX)) return `names that begin with "${PRIVATE_PREFIX}" are reserved`;
  return Buffer.byteLength(room) > roomNameBytesMax ? `its name has more than ${String(roomNameBytesMax)} bytes` : undefined;
}

/** Returns the rooms that can be joined, and reports the others. */
export function joinable(rooms: readonly unknown[], uplink: Uplink, fail: (error: RoomcastError) => void): unknown[] {
  return rooms.filter((room) => {
    const reason = invalidity(nameOf(room), uplink);
    if (reason) fail(new RoomcastError("invalid", `the room ${JSON.stringify(nameOf(room).slice(0, 80))} was not joined: ${reason}`));
    return !reason;
  });
}

/** A join or leave that this process has submitted. */
interface Change {
  /** Its offset, after it is committed. */
  offset?: string;
}

/** The starting point of a join. */
interface Replay {
  after: string;
  /** Gains one entry for each submitted operation: whether its replay is complete. */
  results: Promise<boolean>[];
}

/** Joins or leaves rooms in the log, and at once for the matching sockets of this process. */
export function changeRooms(
  uplink: Uplink, namespace: string, target: Target, own: Membership[], isJoin: boolean, all: readonly unknown[], fail = uplink.report,
  replay?: Replay,
): void {
  for (const some of chunks(all, NAMES_MAX)) {
    const change: Change = {}, request = { target, rooms: some.map(nameOf), ...replay && { after: replay.after } };
    if (!isDropped(false)) {
      let settle: ((isComplete: boolean) => void) | undefined;
      replay?.results.push(new Promise((resolve) => { settle = resolve; }));
      uplink.operations.submit({ namespace, [isJoin ? "socketsJoin" : "socketsLeave"]: request }, "ordered", ({ done, error }) => {
        change.offset = done?.offset;
        settle?.(done?.complete === true);
        if (!error) return;
        for (const membership of own) membership.undo(change, isJoin);
        const rooms = JSON.stringify(request.rooms).slice(0, 80);
        fail(new RoomcastError(error.code, `${isJoin ? "joining" : "leaving"} the rooms ${rooms} was not confirmed: ${error.message}`));
      });
    }
    for (const membership of own) membership.apply(some, isJoin, change);
  }
}

/** The connection whose rooms a `Membership` keeps. */
export interface Member {
  readonly sid: string;
  readonly namespace: string;
  readonly socket: Socket | undefined;
  readonly target: Target;
  readonly placedAt: number;
  readonly isConnected: boolean;
  readonly fail: (error: RoomcastError) => void;
}

/** Keeps `socket.rooms` equal to the socket's rooms in the log, plus this process's changes that are on their way. */
export class Membership {
  /** The changes that the node's last report may not include, by room. */
  private readonly changes = new Map<string, Change>();
  /** The rooms that middlewares have joined (true) or left. */
  private readonly early = new Map<unknown, boolean>();
  private reported = "";

  constructor(private readonly uplink: Uplink, private readonly connection: Member) {}

  private get rooms(): Set<unknown> {
    return this.connection.socket?.rooms ?? new Set();
  }

  /** Joins rooms with a starting point, and resolves to whether the replay is complete. */
  async joinAfter(rooms: unknown[], after: unknown): Promise<boolean> {
    // The value usually comes from a client, which must get its rooms in any case.
    const replay: Replay = { after: typeof after === "string" && OFFSET.test(after) ? after : "", results: [] };
    this.join(rooms, replay);
    return replay.results.length > 0 && (await Promise.all(replay.results)).every(Boolean);
  }

  join(wanted: unknown[], replay?: Replay): void {
    const { fail, sid } = this.connection, { roomsPerSocketMax } = this.uplink.limits, current = this.rooms;
    const rooms = joinable(wanted, this.uplink, fail), added = rooms.filter((room) => room !== sid && !current.has(room)).length;
    // The private room counts towards the limit, and the room of the socket's ID does not.
    if (!added || current.size + Number(!current.has(sid)) + added <= roomsPerSocketMax) this.change(rooms, true, replay);
    else fail(new RoomcastError("invalid", `${String(added)} rooms were not joined: rooms_per_socket_max is ${String(roomsPerSocketMax)}`));
  }

  leave(rooms: unknown[]): void {
    this.change(rooms.filter((room) => !invalidity(nameOf(room), this.uplink)), false);
  }

  private change(rooms: unknown[], isJoin: boolean, replay?: Replay): void {
    const { sid, namespace, target, fail, placedAt, isConnected } = this.connection;
    const others = rooms.filter((room) => room !== sid);
    if (!placedAt) for (const room of others) this.early.set(room, isJoin);
    if (isConnected) changeRooms(this.uplink, namespace, target, [this], isJoin, others, fail, replay);
    this.apply(isConnected ? rooms.filter((room) => room === sid) : rooms, isJoin);
  }

  /** Adds the rooms of a recovered session, and submits the changes of the middlewares. */
  begin(rooms: string[]): void {
    const restored = visible(rooms).filter((room) => room !== this.connection.sid);
    if (restored.length) this.apply([this.connection.sid, ...restored], true);
    for (const isJoin of [true, false]) this.change([...this.early.keys()].filter((room) => this.early.get(room) === isJoin), isJoin);
    this.early.clear();
  }

  /** Changes `socket.rooms` only. */
  apply(rooms: readonly unknown[], isJoin: boolean, change?: Change): void {
    const { socket } = this.connection;
    if (!socket) return;
    for (const room of rooms) {
      const known = spellings(room).filter((name) => this.rooms.has(name));
      if (change && (isJoin || known.length)) this.changes.set(nameOf(room), change);
      if (!isJoin) for (const name of known) void Adapter.prototype.del.call(socket.nsp.adapter, socket.id, name);
      else if (!known.length) void Adapter.prototype.addAll.call(socket.nsp.adapter, socket.id, new Set(spellings(room).slice(0, 1)));
    }
  }

  undo(change: Change, wasJoin: boolean): void {
    const rooms = [...this.changes.keys()].filter((room) => this.changes.get(room) === change);
    for (const room of rooms) this.changes.delete(room);
    if (this.connection.isConnected) this.apply(rooms, !wasJoin);
  }

  /** Takes over the changes that other processes and services have made. */
  update(rooms: string[], offset: string): void {
    if (this.reported && !reaches(offset, this.reported)) return;
    this.reported = offset;
    for (const [room, change] of this.changes) if (change.offset && reaches(offset, change.offset)) this.changes.delete(room);
    const isCurrent = (room: string) => room !== this.connection.sid && !this.changes.has(room);
    const logged = new Set(visible(rooms)), local = new Set([...this.rooms].map(nameOf));
    this.apply([...local].filter((room) => !logged.has(room) && isCurrent(room)), false);
    this.apply([...logged].filter((room) => !local.has(room) && isCurrent(room)), true);
  }
}

/** The keys under which the adapter may list a room. Applications also name rooms by numbers, which the log stores as text. */
export function spellings(room: unknown): string[] {
  const text = nameOf(room), number = Number(text);
  if (String(number) !== text) return [text];
  return (typeof room === "number" ? [number, text] : [text, number]) as string[];
}

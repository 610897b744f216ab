import { randomUUID } from "node:crypto";
import type { Namespace } from "socket.io";
import { filterRooms } from "./internals.js";
import { warn } from "./nodes.js";
import { isEncodable } from "./sending.js";

/**
 * Operations address sockets by room, and any socket can join the room that is named after another socket's id. So each
 * socket also has a private room, which the application can neither see, join nor leave.
 */
export const PRIVATE_PREFIX = "roomcast:socket:";

export function privateRoom(socket: string): string {
  return PRIVATE_PREFIX + socket;
}

/**
 * Makes `to([])` and `to(undefined)` select no socket in all namespaces of a server. In Socket.IO, the first selects every
 * socket, and the second selects those whose own room name was missing too.
 */
export function guardEmptyRooms(nsp: Namespace): void {
  // The sockets of an adapter server can join any room whose name they know.
  const nobody = privateRoom(randomUUID());
  filterRooms(nsp, (rooms) => {
    const named = [rooms].flat().filter(isPresent);
    return named.length ? named : nobody;
  });
}

function isPresent(name: unknown): boolean {
  return name !== undefined && name !== null && name !== "";
}

/** Whether a value can name a room or a namespace in a request. */
export function isRoomName(room: unknown): boolean {
  return isPresent(room) && isEncodable(room);
}

/** The rooms of a socket as the application sees them. */
export function visible(rooms: readonly string[]): string[] {
  return rooms.filter((room) => !room.startsWith(PRIVATE_PREFIX));
}

/** Whether the application may join or leave a room. Its name often comes from a client, so this does not throw. */
export function isJoinable(room: unknown): boolean {
  if (!String(room).startsWith(PRIVATE_PREFIX)) return true;
  warn(`roomcast: rooms whose names begin with "${PRIVATE_PREFIX}" are reserved; joining or leaving one is ignored`);
  return false;
}

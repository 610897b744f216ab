import { warn } from "./nodes.js";

/**
 * Operations address sockets by room, and any socket can join the room that is named after another socket's id. So each
 * socket also has a private room, which the application can neither see, join nor leave.
 */
export const PRIVATE_PREFIX = "roomcast:socket:";

export function privateRoom(socket: string): string {
  return PRIVATE_PREFIX + socket;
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

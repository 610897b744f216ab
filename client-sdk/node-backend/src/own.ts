import type { Namespace, Socket } from "socket.io";
import type { Adapter, BroadcastOptions } from "socket.io-adapter";

/** The sockets of this process that a broadcast means. */
export function ownSockets(adapter: Adapter, { rooms, except = new Set() }: BroadcastOptions): Socket[] {
  const not = new Set([...except].flatMap((room) => [...adapter.rooms.get(room) ?? []]));
  const ids = rooms.size ? new Set([...rooms].flatMap((room) => [...adapter.rooms.get(room) ?? []])) : adapter.sids.keys();
  const { sockets } = adapter.nsp as Namespace;
  return [...ids].flatMap((id) => (not.has(id) ? [] : sockets.get(id) ?? []));
}

/** JSON with the attachments in their places. An object that names no attachment is ordinary data. */
export function read({ args, attachments }: { args: string; attachments: Buffer[] }): unknown[] {
  return args ? JSON.parse(args, (_, value: unknown) => (
    isPlaceholder(value) ? attachments[value.num] ?? value : value)) as unknown[] : [];
}

function isPlaceholder(value: unknown): value is { num: number } {
  const { _placeholder, num } = (value ?? {}) as { _placeholder?: unknown; num?: unknown };
  return _placeholder === true && typeof num === "number";
}

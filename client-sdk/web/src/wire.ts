// The formats of docs/reference/events.md.

import { RoomcastError } from "./errors.js";
import type { RoomEvent, Rooms, Sender } from "./types.js";

/** The server closes the connection for a packet with more. */
const BINARY_VALUES_MAX = 10;

/** An event's data is optional if its type allows `undefined`. */
export type Arguments<Payload, Rest extends unknown[] = []> = undefined extends Payload ? [data?: Payload, ...Rest] : [data: Payload, ...Rest];

/** A history entry, or a live event with its metadata. */
export interface Entry {
  event: string;
  args: unknown[];
  offset: string;
  at: number;
  rooms: string[];
  origin: "client" | "server";
  sender?: Sender;
  stored?: false;
  resume?: string;
  reason?: string;
}

export interface Session {
  id: string;
  pid: string | null;
  recovered: boolean;
  reason?: string;
  identity_hash?: string;
  version?: string;
  rooms?: string[];
  /** The replay has the events of these rooms, if the client may still join them, and then the notice of the removal. */
  removed?: string[];
  /** Present if the node has decided about the rooms named in the connect. Every later event of `rooms` will be received. */
  offset?: string;
}

/** An error as the server writes it, for clients and in the API. */
export interface WireError {
  code: string;
  message: string;
  retry_after_ms?: number | null;
  reason?: string;
}

export interface Failure {
  ok?: boolean;
  error?: WireError;
}

/** Whether the request may have been applied. */
export const isUncertain = ({ code }: WireError): boolean => ["unknown_outcome", "timeout"].includes(code);

/** Whether a retry can succeed. */
export const isTemporary = (error: WireError): boolean =>
  isUncertain(error) || ["unavailable", "overloaded", "rate_limited", "namespace_moving"].includes(error.code);

export function toEntry(event: string, args: unknown[]): Entry {
  // A publisher chooses the number of arguments, so only the last object is the metadata.
  const index = args.findLastIndex((arg) => typeof arg === "object");
  return { ...(args[index] as Entry), event, args: args.slice(0, index) };
}

export function toEvent({ event, args, offset, at, rooms, origin, sender, stored }: Entry, own: readonly string[]): RoomEvent {
  const id = stored === false ? JSON.stringify([event, sender?.identity ?? sender?.id]) : offset;
  return { name: event, data: args[0], args, id, at, rooms: rooms.filter((room) => own.includes(room)), origin, sender };
}

/** Returns every ID that the deleted event has had, if the entry is the notice of a deletion. A restore or a split adds an ID. */
export function deletedIds({ event, origin, args: [notice] }: Pick<Entry, "event" | "origin" | "args">): string[] | undefined {
  if (event !== "roomcast:deleted" || origin !== "server") return;
  const { offset, former_offsets } = (notice ?? {}) as Record<string, unknown>;
  return typeof offset === "string" ? [offset, former_offsets].flat().filter((id) => typeof id === "string") : undefined;
}

export const isOffset = (text: string): boolean => /^[0-9a-z]+(\.[0-9a-z]+){2}$/.test(text);

const part = (offset: string, index: number) => offset.split(".")[index] ?? "";

/** A restore, a rollback, a split and a new cluster each start another epoch. */
export const isSameEpoch = (a: string, b: string): boolean => part(a, 0) === part(b, 0);

/** Orders two offsets that are valid in one log. */
export function compare(a: string, b: string): number {
  const difference = (index: number) => parseInt(part(a, index), 36) - parseInt(part(b, index), 36);
  return difference(1) || difference(2);
}

/** Whether an offset is known to follow another one. */
export const isAfter = (a: string, b: string): boolean => isSameEpoch(a, b) && compare(a, b) > 0;

/** A node replaces half of a surrogate pair, so its events would name another room. */
export function checkRoomNames(rooms: Rooms): void {
  if (/\p{Cs}/u.test(String(rooms))) throw new RoomcastError("invalid", "a room name has half of a surrogate pair; expected: whole characters");
}

export function roomList(rooms: Rooms): string[] {
  const list = [...new Set([rooms].flat())].sort();
  if (!list.length || !list.every((room) => room && typeof room === "string")) throw new RoomcastError("invalid", "rooms must be a name or a list of names");
  checkRoomNames(list);
  return list;
}

/** Unlike other lists of rooms, this one can be empty. */
export const exceptList = (rooms: Rooms = []): string[] => (Array.isArray(rooms) && !rooms.length ? [] : roomList(rooms));

type Binary = ArrayBuffer | Blob | Uint8Array;

export function copyBinary(value: unknown): Binary | undefined {
  if (ArrayBuffer.isView(value)) return new Uint8Array(value.buffer, value.byteOffset, value.byteLength).slice();
  if (value instanceof ArrayBuffer) return value.slice(0);
  return value instanceof Blob ? value : undefined;
}

/** A copy of a request that later changes do not affect, and its size. */
export type Snapshot = [args: unknown[], bytes: number];

export function snapshot(args: unknown[]): Snapshot {
  /** The binary values, by the random texts that stand for them. */
  const binary = new Map<unknown, Binary>();
  try {
    const json = JSON.stringify(args, function (this: Record<string, unknown>, key, value: unknown) {
      // `value` is the result of `toJSON`, which a Buffer has.
      const copy = copyBinary(this[key]);
      if (!copy) return value;
      const placeholder = randomKey();
      binary.set(placeholder, copy);
      return placeholder;
    });
    if (binary.size <= BINARY_VALUES_MAX) {
      const restore = binary.size ? (_: string, value: unknown) => binary.get(value) ?? value : undefined;
      return [JSON.parse(json, restore) as unknown[], new Blob([json, ...(binary.values() as Iterable<BlobPart>)]).size];
    }
  } catch (cause) {
    throw new RoomcastError("invalid", "the data cannot be written as JSON", cause);
  }
  throw new RoomcastError("too_large", `a request can have at most ${BINARY_VALUES_MAX} binary values`);
}

/** `randomUUID` is missing on pages without TLS. */
export const randomKey = (): string => Array.from(crypto.getRandomValues(new Uint32Array(4)), (number) => number.toString(36)).join("-");

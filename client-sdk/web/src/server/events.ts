// Converts events to and from the JSON of the HTTP API, in which a binary value is a placeholder with an attachment in Base64.

import { RoomcastError } from "../errors.js";
import type { Deletion, RoomEvent, Sender } from "../types.js";
import { copyBinary, deletedIds, type Entry, toEvent } from "../wire.js";

export interface WireEvent extends Omit<Entry, "sender"> {
  attachments: string[];
  sender: Sender | null;
}

/** `fromCharCode` takes only so many arguments. */
const SLICE_BYTES = 8192;

export function toBase64(bytes: Uint8Array): string {
  let text = "";
  for (let start = 0; start < bytes.length; start += SLICE_BYTES) text += String.fromCharCode(...bytes.subarray(start, start + SLICE_BYTES));
  return btoa(text);
}

export const fromBase64 = (text: string): Uint8Array<ArrayBuffer> => Uint8Array.from(atob(text), (character) => character.charCodeAt(0));

/** Returns the JSON of a publish. */
export function encode(fields: object, data: unknown): string {
  const attachments: string[] = [];
  function replace(this: Record<string, unknown>, key: string, value: unknown) {
    const binary = copyBinary(this[key]);
    if (binary instanceof Blob) throw new Error("a Blob is not supported; expected: an ArrayBuffer or a Uint8Array");
    return binary ? { _placeholder: true, num: attachments.push(toBase64(new Uint8Array(binary))) - 1 } : value;
  }
  try {
    // The attachments are complete after the arguments have been written.
    return JSON.stringify({ ...fields, args: data === undefined ? [] : [data], attachments }, replace);
  } catch (cause) {
    throw new RoomcastError("invalid", `the data cannot be written as JSON: ${(cause as Error).message}`, cause);
  }
}

/** Returns nothing unless the entry is the notice of a deletion. */
export function toDeletions(entry: WireEvent, own: readonly string[]): Deletion[] | undefined {
  return deletedIds(entry)?.map((id) => ({ id, rooms: entry.rooms.filter((room) => own.includes(room)) }));
}

/** `own` has the rooms that were asked for. */
export function decode({ args, attachments, sender, ...entry }: WireEvent, own: readonly string[]): RoomEvent {
  const binary = attachments.map(fromBase64);
  const restore = (_: string, value: { _placeholder?: unknown; num?: unknown } | null) =>
    (value?._placeholder === true && typeof value.num === "number" && binary[value.num]) || value;
  const values = binary.length ? (JSON.parse(JSON.stringify(args), restore) as unknown[]) : args;
  return toEvent({ ...entry, args: values, sender: sender ?? undefined }, own);
}

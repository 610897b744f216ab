import type { Socket } from "socket.io";
import { warn } from "../nodes.js";

const DATA_BYTES_MAX = 4096;

/** Marks the object that the middlewares were given. `{ ...socket.data }` copies the mark, and JSON ignores it. */
const GIVEN = Symbol("roomcast");

/**
 * Socket.IO restores `socket.data` before the middlewares run, but a node sends the stored data only after they have
 * admitted the client. This class records what they delete or replace, so that the stored data cannot undo it.
 */
export class DataChanges {
  private readonly deleted = new Set<string | symbol>();
  private readonly given: object;
  private readonly watched: object;
  private isReplaced = false;

  /** Call before the middlewares. */
  constructor(private readonly socket: Socket) {
    this.given = Object(socket.data) as object;
    Reflect.set(this.given, GIVEN, true);
    socket.data = this.watched = new Proxy(this.given, {
      deleteProperty: (data, key) => {
        this.deleted.add(key);
        return Reflect.deleteProperty(data, key);
      },
    });
  }

  /** Call after the middlewares. */
  finish(): void {
    if (this.socket.data === this.watched) this.socket.data = this.given;
    const data = Object(this.socket.data) as object;
    this.isReplaced = !(GIVEN in data);
    for (const marked of [data, this.given]) Reflect.deleteProperty(marked, GIVEN);
  }

  /** Adds the stored members that the middlewares have neither set nor deleted. `stored` is JSON. */
  restore(stored: string): void {
    if (this.isReplaced) return;
    const data = this.socket.data as object;
    for (const [key, value] of Object.entries(Object(JSON.parse(stored)) as object)) {
      if (!(key in data) && !this.deleted.has(key)) Reflect.set(data, key, value);
    }
  }
}

/** Returns `socket.data` as JSON: empty if there is none, and undefined if it cannot be stored. */
export function dataOf(socket: Socket): string | undefined {
  try {
    const data = JSON.stringify(socket.data ?? {});
    if (data === "{}") return "";
    if (Buffer.byteLength(data) <= DATA_BYTES_MAX) return data;
    warn(`roomcast: \`socket.data\` is not stored: it has more than ${String(DATA_BYTES_MAX)} bytes`);
  } catch (error) {
    warn(`roomcast: \`socket.data\` is not stored: ${String(error)}`);
  }
  return undefined;
}

import type { Socket } from "socket.io";
import { RoomcastError } from "../errors.js";
import { isEncodable } from "../sending.js";

/** Returns the user of a socket that has passed the middlewares, or null for a guest. */
export type Identify = (socket: Socket) => string | number | bigint | null;

/** The nodes' fixed limit. */
const IDENTITY_BYTES_MAX = 256;

/** Returns the identity, or undefined if there is none. A missing property yields `undefined`, so that does not mean a guest. */
export function identityOf(socket: Socket, identify: Identify | undefined): string | undefined | RoomcastError {
  const fail = (problem: string) => new RoomcastError("invalid", `a client must retry, because the option \`identity\` ${problem}`);
  let user: unknown;
  try {
    user = identify ? identify(socket) : null;
  } catch (error) {
    return Object.assign(fail("has thrown an exception"), { cause: error });
  }
  if (user === null) return undefined;
  // Larger numbers are rounded, so two users could get one identity.
  const identity = typeof user === "string" || typeof user === "bigint" || Number.isSafeInteger(user) ? (user as string | number).toString() : "";
  if (identity && isEncodable(identity) && Buffer.byteLength(identity) <= IDENTITY_BYTES_MAX) return identity;
  return fail(`has returned an invalid ${typeof user} value; expected: an integer, a string of 1 to ${String(IDENTITY_BYTES_MAX)} bytes, or null for a guest`);
}

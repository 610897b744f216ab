// The failure of one attempt, and what it proves about the request.

import { RoomcastError } from "../errors.js";
import { isTemporary, isUncertain, type WireError } from "../wire.js";

/** The error codes of Node.js and Bun for a connection that was never established, or whose TLS handshake has failed. */
const UNSENT = /^(ECONNREFUSED|ENOTFOUND|EAI_AGAIN|UND_ERR_CONNECT_TIMEOUT|ConnectionRefused|FailedToOpenSocket)$|CERT|^UNABLE_TO_VERIFY_|^ERR_SSL_(WRONG_VERSION_NUMBER|PACKET_LENGTH_TOO_LONG)$/;
/** The errors of Cloudflare's runtime have no code. */
const UNRESOLVED = /failed to lookup address|DNS lookup failed/i;
const REQUESTS_USED_UP = /too many subrequests/i;

export class Failure extends Error {
  /** `unreachable` is an address at which the attempt has found no node, before the attempt's time was up. */
  constructor(readonly wire: WireError, cause?: unknown, readonly unreachable?: string) {
    super(wire.message, { cause });
  }

  get isUncertain(): boolean {
    return isUncertain(this.wire);
  }

  /** A full namespace rejects a retry too, at any node. */
  get isTemporary(): boolean {
    return this.isUncertain || (isTemporary(this.wire) && this.wire.reason !== "memory_full");
  }

  /** `mayBeApplied` says whether any attempt of a write was uncertain. */
  toError(mayBeApplied = false): RoomcastError {
    const error = new RoomcastError(this.isUncertain ? "unavailable" : this.wire.code, this.message, this.cause);
    return mayBeApplied ? new RoomcastError("unknown_outcome", `the request may have been applied: ${this.message}`, error) : error;
  }
}

/** The host allows the caller no further request. */
export const platformLimit = (message: string, cause?: unknown): Failure => new Failure({ code: "platform_limit", message }, cause);

interface SystemError {
  message?: string;
  code?: unknown;
  syscall?: string;
  cause?: SystemError;
}

/** Interprets an error of `fetch`. `isQuick` says that neither a response nor the attempt's time limit has preceded it. */
export function toFailure(cause: unknown, url: string, isQuick: boolean): Failure {
  // The message of Node.js is only "fetch failed".
  const { message, code, syscall }: SystemError = (cause as SystemError | undefined)?.cause ?? cause ?? {};
  if (REQUESTS_USED_UP.test(String(message))) return platformLimit(`the platform allows this invocation no further request: ${message}`, cause);
  const isUnsent = syscall === "connect" || UNSENT.test(String(code)) || UNRESOLVED.test(String(message));
  const reason = [typeof code === "string" && !message?.includes(code) && code, message?.trim()].filter(Boolean).join(": ");
  return new Failure({ code: isUnsent ? "unavailable" : "unknown_outcome", message: `cannot reach ${url}: ${reason}` }, cause, isUnsent || isQuick ? url : undefined);
}

/** Interprets a response that is not the API's. */
export function fromStatus(status: number, url: string): Failure {
  if ([413, 414, 431].includes(status)) {
    return new Failure({ code: "too_large", message: `the event or the list of rooms is too large for the proxy at ${url}, which has responded with HTTP ${status}` });
  }
  // A proxy also responds with these after it has passed the request on.
  if (status === 502 || status === 503) return new Failure({ code: "unknown_outcome", message: `the proxy at ${url} reaches no node: HTTP ${status}` }, undefined, url);
  const code = status >= 500 || status === 408 ? "unknown_outcome" : status === 429 ? "overloaded" : "invalid";
  return new Failure({ code, message: `${url} has responded with HTTP ${status}, but not as Roomcast's API does; expected: the API port of a node` });
}

/** The codes of the server and of this package. An application's backend can add its own. */
export type ErrorCode =
  | "callback_failed"
  | "closed"
  | "forbidden"
  | "gap"
  | "internal"
  | "invalid"
  | "key_reused"
  | "namespace_closed"
  | "not_found"
  | "origin_forbidden"
  | "overloaded"
  | "platform_limit"
  | "rate_limited"
  | "rejected"
  | "removed"
  | "server_disconnect"
  | "storage_failed"
  | "token_expired"
  | "token_invalid"
  | "token_missing"
  | "token_revoked"
  | "too_large"
  | "too_many_sessions"
  | "unauthenticated"
  | "unavailable"
  | "unknown_event"
  | "unknown_outcome"
  | "user_changed"
  | "version_mismatch"
  | (string & {});

export class RoomcastError extends Error {
  override readonly name = "RoomcastError";
  /** It is true if the server has withdrawn a permission, and the client continues automatically when that permission returns. */
  declare readonly retrying?: boolean;

  constructor(readonly code: ErrorCode, message: string, cause?: unknown) {
    super(message, cause === undefined ? {} : { cause });
  }
}

export const hasCode = (error: unknown, ...codes: ErrorCode[]): boolean =>
  error instanceof RoomcastError && codes.includes(error.code);

export const callbackFailed = (name: string, cause: unknown): RoomcastError =>
  new RoomcastError("callback_failed", `${name} failed`, cause);

export type Report = (error: RoomcastError) => void;

/** Calls the application, and reports a failure. Returns a promise only if the callback does. */
export function guard(name: string, callback: () => unknown, report: Report): Promise<unknown> | undefined {
  const failed = (cause: unknown) => report(callbackFailed(name, cause));
  try {
    const result = callback() as Partial<PromiseLike<unknown>> | undefined;
    if (result?.then) return Promise.resolve(result).catch(failed);
  } catch (cause) {
    failed(cause);
  }
  return undefined;
}

export function checkCount(name: string, count: number, min: number): void {
  if (!Number.isInteger(count) || count < min) throw new RoomcastError("invalid", `${name} must be an integer of at least ${min}`);
}

export function checkText(name: string, text: string): void {
  if (!text || typeof text !== "string") throw new RoomcastError("invalid", `${name} must be a text that is not empty`);
}

/** A lookup that finds nothing often returns `null` or `""`. Taking it for an absent option would drop a restriction unnoticed. */
export function checkOptions(options: object): void {
  if (!options || typeof options !== "object") throw new RoomcastError("invalid", "the options must be an object");
  for (const [name, value] of Object.entries(options)) {
    if (value === null || value === "") throw new RoomcastError("invalid", `the option ${name} is null or empty; give it a value, or omit it`);
  }
}

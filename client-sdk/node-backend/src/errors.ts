/**
 * An operation that the cluster has not confirmed, usually because it exceeds a limit. The error describes the last attempt.
 * If the response to an attempt was lost, the operation may still have been applied.
 */
export class RoomcastError extends Error {
  override readonly name = "RoomcastError";
  /** How long to wait before a retry, if the node has named a time. */
  readonly retryAfterMs?: number | undefined;

  constructor(
    /** A machine-readable reason, such as `too_large`. */
    readonly code: string,
    message: string,
    /** The name of the event, if the operation was an emit. */
    readonly event?: string,
    retryAfterMs?: number | null,
  ) {
    super(event === undefined ? `roomcast: ${message}` : `roomcast: the event ${JSON.stringify(event)} was not confirmed: ${message}`);
    this.retryAfterMs = retryAfterMs ?? undefined;
  }
}

/** Adds the name of the event that a failure concerns. */
export function naming(error: RoomcastError, event: string | undefined): RoomcastError {
  return new RoomcastError(error.code, error.message.replace(/^roomcast: /, ""), event, error.retryAfterMs);
}

/** Part of the message with which a node rejects a namespace outside the token's limit. A missing scope has the same code. */
export const OUTSIDE_TOKEN = "is limited to its own namespaces";

export interface ErrorOptions {
  /**
   * Receives each operation that was not confirmed. By default, each one is a process warning, and a flood of them is
   * summarised. With `useRoomcast`, the error of a socket's own operation is also that socket's `error` event, and the
   * error of an engine middleware is the `cause`.
   */
  onError?: ((error: RoomcastError) => void) | undefined;
}

/** Reports a failed operation. Clients often control sizes and names, so an exception would let them end the process. */
export function report({ onError }: ErrorOptions, error: RoomcastError): void {
  if (onError) process.nextTick(onError, error);
  else warnOf(error);
}

/** Ten errors show what is wrong. Further errors with the same code are counted, and their number is reported in each period. */
const WARNINGS_MAX = 10, SUMMARY_MS = 5000;
const floods = new Map<string, { shown: number; omitted: number; timer: NodeJS.Timeout }>();

function warnOf(error: RoomcastError): void {
  const { code } = error;
  const flood = floods.get(code) ?? { shown: 0, omitted: 0, timer: setTimeout(summarise, SUMMARY_MS, code).unref() };
  floods.set(code, flood);
  if (flood.shown++ < WARNINGS_MAX) process.emitWarning(error);
  // The process must not exit before the summary.
  else if (!flood.omitted++) flood.timer.ref();
}

function summarise(code: string): void {
  const flood = floods.get(code);
  if (!flood?.omitted) {
    floods.delete(code);
    return;
  }
  process.emitWarning(new RoomcastError(code, `${String(flood.omitted)} more operations have failed with ${code}; \`onError\` would receive each one`));
  flood.omitted = 0;
  flood.timer.refresh().unref();
}

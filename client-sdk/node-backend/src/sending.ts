import { setTimeout as sleep } from "node:timers/promises";
import { status, type ServiceError } from "@grpc/grpc-js";
import type { Event } from "./protocol/roomcast/v1/Event.js";

/** The payload that is sent together. With its framing, it stays below 1 MiB, which is the default limit of nginx. */
export const BATCH_BYTES_MAX = 512 * 1024;
/** The payload that is sent together after a failure, because a slow link may never carry a full batch in time. */
export const SMALL_BATCH_BYTES = 16 * 1024;
/** Refusals that pass: the log has no leader, or too much to do. */
export const PASSING = new Set(["unavailable", "overloaded", "unknown_outcome", "timeout"]);
/** After these errors, an operation may have been applied. */
export const IN_DOUBT = new Set(["unknown_outcome", "timeout"]);
/** The namespace accepts no operations in this cell. */
export const FENCED = new Set(["namespace_closed", "namespace_moving"]);

/** The pause before a retry if the node has named no time. A leader election takes a few of them. */
export const RETRY_PAUSE_MS = 200;

/** A node's reason for not applying an operation. */
export interface Rejection {
  code: string;
  message: string;
  reason?: string | undefined;
  retryAfterMs?: number | undefined;
}

export function describe({ code, reason, message }: Rejection): string {
  return `${reason || code}: ${message}`;
}

/**
 * Whether a namespace has used its share of a queue. It may hold as much as remains free of twice `max`. One namespace can
 * therefore hold `max`, and always leaves space for the next one.
 */
export function exceedsShare(own: number, total: number, max: number): boolean {
  return own >= 2 * max - total;
}

/** The pause before a retry: the node's retry time plus up to 50%, and at least `usualMs`. */
export function retryPause(usualMs: number, retryAfterMs = 0): number {
  return Math.max(usualMs, Math.ceil(retryAfterMs * (1 + Math.random() / 2)));
}

/** The argument of `flush`. That function also serves as a listener, whose arguments must not select a namespace. */
export function flushedNamespace(argument: unknown): string | undefined {
  return typeof argument === "string" && argument.startsWith("/") ? argument : undefined;
}

/** The status of a failed call, and the cause if it has found no connection. `warn` would repeat a text with a time in it. */
export function describeFailure({ code, details }: ServiceError): string {
  const cause = /Last error: (?!null)(.+?)\.?(?: \(\d{4}-.*| Resolution note:.*)?$/s.exec(details)?.[1]
    ?? /Name resolution failed[^,]*|HTTP status code \d+/.exec(details)?.[0];
  return cause ? `${status[code]} (${cause.trim()})` : status[code];
}

/** Whether a failed call may have been applied. Only its text shows that it never had a connection, or that a proxy rejected it. */
export function mayBeApplied({ metadata, details }: ServiceError): boolean {
  const code = metadata.get("roomcast-code")[0]?.toString();
  return code === undefined ? !/No connection established|Name resolution failed|Waiting for LB pick|HTTP status code 4/.test(details) : IN_DOUBT.has(code);
}

/** The retry time of a failed call in milliseconds, or 0. */
export function retryAfterOf(error: ServiceError | null): number {
  return Number(error?.metadata.get("grpc-retry-pushback-ms")[0]) || 0;
}

/** What an event takes in a message. */
export function eventBytes(event: Event | null | undefined): number {
  const { args = "", attachments = [] } = event ?? {};
  return Buffer.byteLength(args) + attachments.reduce((sum, one) => sum + one.length, 0);
}

/** Waits, but not longer than this; has it come? */
export async function within(ms: number, what: Promise<unknown>): Promise<boolean> {
  let timer: NodeJS.Timeout | undefined;
  const late = new Promise<false>((resolve) => { timer = setTimeout(() => { resolve(false); }, ms); });
  const came = await Promise.race([what.then(() => true), late]);
  clearTimeout(timer);
  return came;
}

/** Short enough not to lengthen a stop noticeably. */
const POLL_MS = 5;

/** Waits until a condition holds, but not longer than this. */
export async function until(ms: number, holds: () => boolean): Promise<void> {
  for (const deadline = Date.now() + ms; !holds() && Date.now() < deadline;) await sleep(POLL_MS);
}

/** Whether a name can be a Protobuf string. An unpaired surrogate makes a node reject the whole request as undecodable. */
export function isEncodable(name: unknown): boolean {
  try {
    return !/\p{Surrogate}/u.test(String(name));
  } catch {
    return false;
  }
}

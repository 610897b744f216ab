// Publishes one answer in parts, within the limits of its host.
//
// The answers of one chat share a room. An answer begins with an event whose ID its parts name. The parts' texts together
// have one chunk per line. A part has a number instead of an idempotency key, because a cluster remembers too few keys for this rate.
// A second room is an index of beginnings and ends, which the parts of an earlier, unfinished answer would otherwise bury.

import { hasCode, RoomcastError } from "../errors.js";
import { randomKey } from "../wire.js";
import type { Channel } from "./client.js";
import { encode } from "./events.js";
import { sleep } from "./http.js";
import type { Budget } from "./queue.js";
import type { AnswerOptions } from "./types.js";

/** With this pause between parts, 500 answers cause 2,000 events per second. The default retention holds 5,500. */
export const PART_EVERY_MS = 250;
/** A quiet producer sends this many empty parts within the readers' `silenceMs`. */
export const HEARTBEATS = 6;
/** Counts characters. Even if all are escaped, a part stays below the default `event_bytes_max`, and below nginx's default limit. */
const PART_LENGTH_MAX = 100_000;
/** The requests last for at least this long, which is the default retention. */
const PLANNED_MS = 600_000;
/** The requests for the rest of the text and for the end. */
const CLOSING_REQUESTS = 2;

export interface Part extends AnswerOptions {
  start: string;
  number: number;
  text: string;
  /** The pause before the next part, if the limit on requests has lengthened it. */
  pauseMs?: number | undefined;
  isLast?: boolean;
  /** Whether a limit has ended the recording before the answer. */
  isCut?: boolean;
}

export interface Limits {
  silenceMs: number;
  requestsMax: number;
  afterCloseMs: number;
}

export const roomsOf = (chatId: string): [parts: string, index: string] => [`answer:${chatId}`, `answers:${chatId}`];

/** Lengthens the pauses by a constant factor, so that a reader lags by a constant share of the answer's age. */
function pauseAfter(elapsedMs: number, requests: number): number {
  const ageMs = Math.max(elapsedMs, PART_EVERY_MS);
  const factor = Math.max(PLANNED_MS / ageMs, 2) ** (1 / Math.max(requests, 1));
  return Math.max(Math.round(ageMs * (factor - 1)), PART_EVERY_MS);
}

/** Writes chunks as lines. Consecutive deltas that differ only in their text become one chunk. */
function toLines(chunks: unknown[]): string {
  const merged: unknown[] = [];
  let previous: string | undefined;
  for (const chunk of chunks as (Record<string, unknown> | undefined)[]) {
    const field = ["delta", "inputTextDelta"].find((name) => typeof chunk?.[name] === "string" && String(chunk.type).endsWith("-delta"));
    const rest = field && JSON.stringify({ ...chunk, [field]: "" });
    const last = merged.at(-1) as Record<string, string>;
    if (field && rest === previous) merged[merged.length - 1] = { ...last, [field]: `${last[field]}${chunk?.[field] as string}` };
    else merged.push(chunk ?? null);
    previous = rest;
  }
  return merged.map((chunk) => `${JSON.stringify(chunk)}\n`).join("");
}

export class Recorder {
  /** The chunks since the latest part. It is missing after the recording has ended. */
  #pending: unknown[] | undefined = [];
  #hasEnded = false;
  #isOutOfTime = false;
  /** Ends the pauses. */
  readonly #hurry = new AbortController();
  readonly #budget: Budget;
  #timer: ReturnType<typeof setTimeout> | undefined;

  constructor(private readonly channel: Channel, private readonly limits: Limits) {
    this.#budget = { left: limits.requestsMax };
  }

  add(chunk: unknown): void {
    this.#pending?.push(chunk);
  }

  /** The answer has no further chunks. */
  end(): void {
    this.#hasEnded = true;
    this.#hurry.abort();
  }

  /** The response has closed, so the host may end the process. */
  detach(): void {
    if (!this.#pending || this.limits.afterCloseMs === Infinity) return;
    this.#timer = setTimeout(() => {
      this.#isOutOfTime = true;
      this.#hurry.abort();
    }, this.limits.afterCloseMs);
  }

  /** Publishes the chunks until the answer has ended. No request waits for it, so it outlasts an outage. */
  async run(chatId: string, answerId: string | undefined): Promise<void> {
    const [room, index] = roomsOf(chatId);
    try {
      const start = await this.#publish([index], "start", { answerId }, randomKey());
      let number = 0;
      const problem = await this.#write((text, pauseMs) => this.#publish([room], "part", { start, answerId, number: number++, text, pauseMs }));
      await this.#publish([room, index], "part", { start, answerId, number, text: "", isLast: true, isCut: !!problem });
      if (problem) throw new RoomcastError("platform_limit", `the recording of chat ${chatId} has ended early, because ${problem}`);
    } finally {
      this.#pending = undefined;
      clearTimeout(this.#timer);
    }
  }

  /** Returns the limit that has ended the recording before the answer. */
  async #write(publish: (text: string, pauseMs: number | undefined) => Promise<unknown>): Promise<string | undefined> {
    const { silenceMs, requestsMax, afterCloseMs } = this.limits;
    const pending = this.#pending as unknown[];
    const startedAt = performance.now();
    for (let text = "", sentAt = startedAt, pauseMs = PART_EVERY_MS; text || pending.length || !this.#hasEnded; ) {
      if (this.#budget.left < CLOSING_REQUESTS) return `it has used the ${requestsMax} requests of requestsMax`;
      if (!text) await sleep(pauseMs, this.#hurry.signal);
      const isCut = this.#isOutOfTime && !this.#hasEnded;
      text += toLines(pending.splice(0));
      if (text || (!this.#hasEnded && performance.now() - sentAt >= silenceMs / HEARTBEATS)) {
        pauseMs = pauseAfter(performance.now() - startedAt, this.#budget.left - CLOSING_REQUESTS);
        await publish(text.slice(0, PART_LENGTH_MAX), pauseMs > PART_EVERY_MS ? pauseMs : undefined);
        text = text.slice(PART_LENGTH_MAX);
        sentAt = performance.now();
      } else pauseMs = PART_EVERY_MS;
      if (isCut) return `its response has been closed for the ${afterCloseMs} ms of afterCloseMs`;
    }
    return undefined;
  }

  /** Repeats a call that has timed out, unless the answer had ended before that call. Readers skip a repeated part. */
  async #publish(rooms: string[], event: string, data: AnswerOptions | Part, key: string | null = null): Promise<string> {
    const { batches, namespace } = this.channel;
    const json = encode({ namespace, rooms, event, key }, data);
    for (; ; await sleep(PART_EVERY_MS)) {
      const isLastCall = this.#hasEnded;
      try {
        return await batches.publish(namespace, json, { hasKey: key !== null, waitForCluster: true, budget: this.#budget });
      } catch (error) {
        const isOutage = hasCode(error, "unavailable") || hasCode(error, "unknown_outcome");
        if (!isOutage || isLastCall || this.#isOutOfTime || this.#budget.left <= 0) throw error;
      }
    }
  }
}

// The pending publishes of one namespace: their order, their batches and their outcomes. ./batches.ts sends them.

import { Failure, platformLimit } from "./failure.js";
import type { Outage } from "./outage.js";

/** The API's limit. */
const BATCH_EVENTS_MAX = 1000;
/** Half of the body that nginx accepts by default. A larger event is sent alone. */
export const BATCH_BYTES_MAX = 512 * 1024;
/** Timers fire in the order of their due times, also under load. This margin is for the clocks of different requests. */
export const OVERTAKEN_MS = 200;

/** The calls of one task. They belong to one request of the host, which can end at any time and without a notice. */
export interface Caller {
  publishes: Publish[];
  readonly startedAt: number;
  readonly deadline: number;
  /** When its timer is due. */
  dueAt: number;
}

/** The requests that some publishes may still cause together. */
export interface Budget {
  left: number;
}

export interface Publish {
  readonly caller: Caller;
  readonly json: string;
  readonly bytes: number;
  readonly hasKey: boolean;
  /** Whether the queue was full at the call. */
  readonly isExcess: boolean;
  /** It is missing if the publish waits for a cluster that is down. */
  readonly outage: Outage | undefined;
  readonly budget: Budget | undefined;
  /** Ends the call. */
  readonly settle: () => void;
  /** When the first attempt that may have been applied was sent. The wall clock also runs while the process is suspended. */
  sentAt: number;
  /** The attempts that may have been applied, including one in flight. */
  uncertain: number;
  /** The most events in its batch. It is halved after a batch was rejected as a whole. */
  batchMax?: number;
  offset?: string;
  /** The latest failure. */
  failure?: Failure;
}

/** An offset or a failure for each publish of a batch, or the failure of the whole request. */
export type Results = (string | Failure)[] | Failure;

export const isPending = ({ offset, failure, outage }: Publish): boolean => offset === undefined && failure?.isTemporary !== false && !outage?.isLasting;

export class Queue {
  /** In the order of the calls. */
  readonly publishes = new Set<Publish>();
  /** The caller of the current task. */
  joining: Caller | undefined;
  /** The caller whose batch is in flight. */
  sender: Caller | undefined;
  /** The latest due time of a caller's timer that has fired. */
  firedAt = performance.now();
  /** No batch starts before this time. */
  pausedUntil = 0;
  /** The batches in a row that need a retry. */
  failures = 0;

  /** Whether the host has ended a caller's request, which cancels its timer. */
  isGone({ dueAt }: Caller): boolean {
    return dueAt + OVERTAKEN_MS < this.firedAt;
  }

  /** Yields the publishes that a caller still waits for, and removes the others. */
  *awaited(): Generator<Publish, undefined> {
    const now = performance.now();
    for (const publish of this.publishes) {
      if (isPending(publish) && now < publish.caller.deadline && !this.isGone(publish.caller)) yield publish;
      else this.publishes.delete(publish);
    }
  }

  nextBatch(bytesMax: number): Publish[] {
    const batch: Publish[] = [];
    let [bytes, eventsMax] = [0, BATCH_EVENTS_MAX];
    for (const publish of this.awaited()) {
      bytes += publish.bytes;
      eventsMax = Math.min(eventsMax, publish.batchMax ?? eventsMax);
      if (batch.length && (batch.length >= eventsMax || bytes > bytesMax)) break;
      batch.push(publish);
    }
    return batch;
  }

  /** Gives each publish its own result. Returns a failure if some publish needs a retry at another node. */
  record(sender: Caller, batch: Publish[], results: Results): Failure | undefined {
    const whole = results instanceof Failure ? results : undefined;
    // One event, or only the size of the batch, can be the reason.
    const isSplit = batch.length > 1 && (whole?.wire.code === "invalid" || whole?.wire.code === "too_large");
    let retried: Failure | undefined;
    for (const [index, publish] of batch.entries()) {
      const result = whole ?? ((results as (string | Failure)[])[index] as string | Failure);
      if (typeof result === "string") {
        publish.offset ??= result;
        continue;
      }
      if (!result.isUncertain) publish.uncertain--;
      if (result.isTemporary) retried = result;
      if (isSplit) publish.batchMax = Math.ceil(batch.length / 2);
      else if (result.isTemporary && publish.budget && publish.budget.left <= 0) publish.failure = platformLimit(`no request is left for a retry: ${result.message}`, result);
      else if (result.wire.code !== "platform_limit" || publish.caller === sender) publish.failure = result;
    }
    // The publishes that did not fit into the batch face the same cluster, unless a proxy may have broken off a large event.
    const isLarge = whole?.isUncertain && batch.some(({ bytes }) => bytes > BATCH_BYTES_MAX);
    for (const publish of this.awaited()) {
      publish.outage?.record(whole && (!isLarge || publish === batch[0]) ? whole : {});
      if (publish.outage?.isLasting) publish.failure = whole;
    }
    return retried;
  }
}

import { randomBytes } from "node:crypto";
import { Caller, type Call } from "./caller.js";
import { RoomcastError } from "./errors.js";
import { Lane, LARGE_BYTES, sizeOf, withEnd, type Job, type Operation, type Publish } from "./lane.js";
import type { NodesOptions } from "./nodes.js";
import { Progress } from "./progress.js";
import type { PublishBatchResponse__Output } from "./protocol/roomcast/v1/PublishBatchResponse.js";
import { BATCH_BYTES_MAX, IN_DOUBT, mayBeApplied, PASSING, RETRY_PAUSE_MS, retryPause, SMALL_BATCH_BYTES, type Rejection } from "./sending.js";
import { WaitReporter } from "./waits.js";

/** Lanes that may share a batch. A batch is as slow as its slowest namespace. */
interface Pool {
  readonly caller: Caller;
  /** The lanes that wait for a call, in the order of their turns. */
  readonly ready: Set<Lane>;
  calls: number;
}

/** Half of what a node accepts in one request. */
const BATCH_MAX = 500;
/** After a failure, batches grow to the size that the link has been seen to carry in this time. Every call's deadline is longer. */
const BATCH_MS = 2000;
/** The concurrent calls of one pool. All pools together stay well below the 64 requests that a node allows a token. */
const CALLS_MAX = 4;
/** Overloaded nodes delay their busiest namespaces. A lane with this many jobs therefore shares no batch with quiet lanes. */
const BUSY_JOBS = 50;
/** A batch with such a rejection is halved, so that an event fails only if it is rejected alone. */
const CAUSED_BY_CONTENT = new Set(["too_large", "invalid"]);

/**
 * Sends operations in order within each namespace. A namespace has at most one call in progress, and waits for its retries
 * alone. Idempotency keys make the retries of logged events safe. A node applies no later event of a namespace's batch after
 * a temporary failure, so the retries keep the order.
 */
export class Outbox {
  readonly caller: Caller;
  /** Retries move from node to node, so they have their own connection. */
  private readonly retrier: Caller;
  private readonly pools: Record<"quiet" | "busy" | "rejected", Pool>;
  private readonly id = randomBytes(9).toString("base64url");
  private keys = 0;
  private batchBytesMax = BATCH_BYTES_MAX;
  /** Only namespaces with unfinished jobs have a lane. */
  private readonly lanes = new Map<string, Lane>();
  /** The lanes that join a pool at the end of this tick, when their size is known. */
  private readonly woken = new Set<Lane>();
  private readonly pauses = new Map<Lane, NodeJS.Timeout>();
  private readonly reporter = new WaitReporter(() => [...this.lanes.values()], () => this.caller.failure ?? this.retrier.failure);
  private readonly progress = new Progress();

  constructor(options: NodesOptions) {
    [this.caller, this.retrier] = [new Caller(options), new Caller(options)];
    const pool = (caller: Caller): Pool => ({ caller, ready: new Set(), calls: 0 });
    this.pools = { quiet: pool(this.caller), busy: pool(this.caller), rejected: pool(this.retrier) };
  }

  push(job: Job): void {
    const namespace = ("call" in job ? job.namespace : job.publish.namespace) ?? "/";
    let lane = this.lanes.get(namespace);
    if (!lane) {
      this.lanes.set(namespace, lane = new Lane(namespace));
      this.wake(lane);
      this.reporter.watch();
    }
    const { progress } = lane, own = progress.begin(), overall = this.progress.begin();
    lane.push(withEnd(job, () => {
      progress.end(own);
      this.progress.end(overall);
    }));
  }

  get isIdle(): boolean {
    return this.progress.isIdle;
  }

  /** Whether the last attempt to reach a node or this namespace has failed. */
  isStalled(namespace: string): boolean {
    return this.caller.retrying || this.lanes.get(namespace)?.isRejected === true;
  }

  /** Whether the last attempt has found this namespace overloaded or full. */
  isOverloaded(namespace: string): boolean {
    return this.lanes.get(namespace)?.isOverloaded === true;
  }

  /** Resolves after the jobs so far are done, by default in all namespaces. */
  flush(namespace?: string): Promise<void> {
    const progress = namespace === undefined ? this.progress : this.lanes.get(namespace)?.progress;
    return progress ? new Promise((resolve) => { progress.after(resolve); }) : Promise.resolve();
  }

  /** Closes the connections. The next job opens a new one. */
  disconnect(): void {
    for (const caller of [this.caller, this.retrier]) caller.disconnect();
  }

  /** Makes all current and future jobs fail. */
  stop(reason?: Rejection): void {
    for (const caller of [this.caller, this.retrier]) caller.stop(reason);
    for (const lane of this.pauses.keys()) this.wake(lane);
  }

  private wake(lane: Lane): void {
    clearTimeout(this.pauses.get(lane));
    this.pauses.delete(lane);
    if (!this.woken.size) queueMicrotask(() => { this.dispatch(); });
    this.woken.add(lane);
  }

  private dispatch(): void {
    const { quiet, busy, rejected } = this.pools, stopped = this.caller.stopped ?? this.retrier.stopped;
    // Either caller can be the one that finds an outdated node.
    if (stopped) for (const caller of [this.caller, this.retrier]) caller.stop(stopped);
    for (const lane of this.woken) {
      this.woken.delete(lane);
      lane.removeOversized();
      if (!lane.length) this.lanes.delete(lane.namespace);
      else (lane.isRejected ? rejected : lane.length >= BUSY_JOBS ? busy : quiet).ready.add(lane);
    }
    for (const pool of [quiet, busy, rejected]) {
      for (const lane of pool.ready) {
        if (pool.calls >= CALLS_MAX) break;
        pool.calls++;
        const { head } = lane, sent = head && "call" in head ? this.operate(pool, lane, head) : this.publish(pool);
        void sent.finally(() => {
          pool.calls--;
          this.dispatch();
        });
      }
    }
  }

  private async operate(pool: Pool, lane: Lane, job: Operation): Promise<void> {
    pool.ready.delete(lane);
    lane.takeOperation();
    const { response, rejection } = await pool.caller.request(job.call);
    if (rejection?.isTemporary) this.retry(pool, lane, [job], rejection);
    else {
      job.done(rejection ? errorOf(rejection) : response.offset);
      this.advance(lane);
    }
  }

  private takeBatch({ ready }: Pool): Map<Lane, Publish[]> {
    const batch = new Map<Lane, Publish[]>(), space = { jobsLeft: BATCH_MAX, bytes: 0, bytesMax: this.batchBytesMax };
    for (const lane of ready) {
      if (lane.head && "call" in lane.head) continue;
      const jobs = lane.takePublishes(space);
      if (!jobs.length) break;
      for (const { publish } of jobs) if (publish.class === "LOGGED") publish.key ??= `${this.id}-${String(++this.keys)}`;
      ready.delete(lane);
      batch.set(lane, jobs);
    }
    return batch;
  }

  /** Reduces a failed batch to its first events. The others keep their keys and their places. */
  private shrink(batch: Map<Lane, Publish[]>): void {
    this.batchBytesMax = SMALL_BATCH_BYTES;
    let bytes = 0, count = 0;
    for (const [lane, jobs] of batch) {
      const kept = jobs.filter((job) => {
        bytes += sizeOf(job);
        return !count++ || bytes <= SMALL_BATCH_BYTES;
      });
      lane.putBack(jobs.splice(kept.length));
      if (jobs.length) continue;
      batch.delete(lane);
      this.wake(lane);
    }
  }

  private async publish(pool: Pool): Promise<void> {
    const batch = this.takeBatch(pool), jobsOf = () => [...batch.values()].flat();
    let sentAt = 0;
    const { response, rejection } = await pool.caller.request<PublishBatchResponse__Output>((...args) => {
      sentAt = performance.now();
      batchCall(jobsOf())(...args);
    }, () => { this.shrink(batch); });
    const all = jobsOf();
    if (response && this.batchBytesMax < BATCH_BYTES_MAX) {
      const carried = bytesOf(all) * BATCH_MS / Math.max(performance.now() - sentAt, 1);
      this.batchBytesMax = Math.min(Math.max(this.batchBytesMax, carried), BATCH_BYTES_MAX);
    }
    if (rejection && CAUSED_BY_CONTENT.has(rejection.code) && all.length > 1) {
      const half = bytesOf(all) / 2;
      for (const job of all) job.batchBytesMax = half;
      for (const [lane, jobs] of batch) this.advance(lane, jobs);
      return;
    }
    let index = 0;
    for (const [lane, jobs] of batch) {
      if (rejection?.isTemporary) {
        // A node admits a batch on behalf of its first namespace, so the retry time may not concern the others.
        this.retry(pool, lane, jobs, index++ && !lane.isRejected ? { ...rejection, retryAfterMs: 0 } : rejection);
        continue;
      }
      const again: Publish[] = [];
      let temporary: Rejection | undefined;
      for (const job of jobs) {
        const { error = rejection, published } = response?.outcomes[index++] ?? {};
        if (!error) job.done(published?.offset ?? "");
        else if (response && PASSING.has(error.code)) {
          again.push(job);
          if (!temporary || (error.retryAfterMs ?? 0) > (temporary.retryAfterMs ?? 0)) temporary = error;
        } else if (error.code === "too_large" && job.replace && sizeOf(job) > LARGE_BYTES) again.push(...job.replace());
        else job.done(errorOf(error));
      }
      if (temporary) this.retry(pool, lane, again, temporary);
      else this.advance(lane, again);
    }
    // The node may be cut off from its cluster. A healthy connection is not given up for one overloaded namespace.
    const codes = response?.outcomes.flatMap(({ error }) => error?.code ?? []) ?? [];
    if (codes.some((code) => PASSING.has(code) && (code !== "overloaded" || pool.caller === this.retrier))) pool.caller.disconnect();
  }

  private advance(lane: Lane, replacements: Publish[] = []): void {
    lane.progressed(replacements);
    this.wake(lane);
  }

  private retry({ caller }: Pool, lane: Lane, jobs: Job[], rejection: Rejection): void {
    if (!lane.rejected(jobs, rejection) || caller.stopped) this.wake(lane);
    else this.pauses.set(lane, setTimeout(() => { this.wake(lane); }, retryPause(RETRY_PAUSE_MS, rejection.retryAfterMs)));
  }
}

function bytesOf(jobs: Publish[]): number {
  return jobs.reduce((sum, job) => sum + sizeOf(job), 0);
}

/** A retry states its age, so that a node which may have forgotten its key rejects it instead of repeating the event. */
function batchCall(jobs: Publish[]): Call<PublishBatchResponse__Output> {
  return ({ api, metadata }, options, done) => {
    const now = performance.now();
    const publishes = jobs.map(({ publish, doubtedAt }) => doubtedAt === undefined ? publish : { ...publish, ageMs: Math.ceil(now - doubtedAt) || 1 });
    return api.PublishBatch({ publishes }, metadata, options, (failure, response) => {
      for (const [index, job] of jobs.entries()) {
        const isInDoubt = failure ? mayBeApplied(failure) : IN_DOUBT.has(response?.outcomes[index]?.error?.code ?? "");
        if (isInDoubt && job.publish.key && !job.isEssential) job.doubtedAt ??= now;
      }
      done(failure, response);
    });
  };
}

function errorOf({ code, message, retryAfterMs }: Rejection): RoomcastError {
  return new RoomcastError(code, message, undefined, retryAfterMs || undefined);
}

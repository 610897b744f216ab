// The jobs of one namespace in an outbox.
import type { Call } from "./caller.js";
import { RoomcastError } from "./errors.js";
import { Progress } from "./progress.js";
import type { PublishRequest } from "./protocol/roomcast/v1/PublishRequest.js";
import { describe, eventBytes, type Rejection } from "./sending.js";
import type { Wait } from "./waits.js";

/** The offset of a committed operation, or the reason why it failed permanently. */
export type Outcome = string | RoomcastError;

export interface Publish {
  publish: PublishRequest;
  done: (outcome: Outcome) => void;
  /** Whether it must be repeated at the risk of a duplicate, because its loss could leave a client its access. */
  isEssential?: boolean;
  /** The time of its first attempt that may have been applied. */
  doubtedAt?: number;
  /** After a batch was rejected as a whole, the most bytes of a batch that contains this job and others. */
  batchBytesMax?: number;
  /** Returns the jobs that take this job's place in the queue if its event is too large. */
  replace?: (() => Publish[]) | undefined;
}

export interface Operation {
  namespace: string;
  call: Call<{ offset: string }>;
  done: (outcome: Outcome) => void;
  /** Whether it is a leave or a disconnect. These remove a client's access, and a full namespace accepts them. */
  isRemoval: boolean;
}

/** The size of a batch so far, and its limits. */
export interface Space {
  jobsLeft: number;
  bytes: number;
  bytesMax: number;
}

export type Job = Publish | Operation;

/** A larger event ends its namespace's part of a batch, so that no later event can overtake its replacement. */
export const LARGE_BYTES = 256 * 1024;
/** No node accepts a larger event, whatever its settings. */
const EVENT_BYTES_MAX = 5 * 1024 * 1024;
/** A burst can make a namespace look full for about a second. If it is still full after this time, it can stay full for hours. */
const FULL_MS = 3000;

export class Lane implements Wait {
  since = performance.now();
  reason: string | undefined;
  /** Whether its last attempt has failed temporarily. */
  isRejected = false;
  /** Whether that attempt has found the namespace overloaded or full. */
  isOverloaded = false;
  readonly progress = new Progress();
  private jobs: Job[] = [];
  private lastRemoval: Operation | undefined;
  private fullSince: number | undefined;

  constructor(readonly namespace: string) {}

  get length(): number {
    return this.jobs.length;
  }

  get head(): Job | undefined {
    return this.jobs[0];
  }

  push(job: Job): void {
    this.jobs.push(job);
    if ("call" in job && job.isRemoval) this.lastRemoval = job;
  }

  /** Replaces or fails the first jobs while they do not fit into any request. */
  removeOversized(): void {
    for (let job; (job = this.head) && !("call" in job) && sizeOf(job) > EVENT_BYTES_MAX;) {
      this.jobs.splice(0, 1, ...job.replace?.() ?? []);
      if (!job.replace) job.done(new RoomcastError("too_large", `its ${String(sizeOf(job))} bytes exceed the cluster's event_bytes_max`));
    }
  }

  takeOperation(): void {
    this.jobs.shift();
  }

  /** Takes the first events that fit into a batch. A rejected lane gives one, so that no later event overtakes it. */
  takePublishes(space: Space): Publish[] {
    const taken: Publish[] = [];
    for (const job of this.jobs) {
      if ("call" in job || !space.jobsLeft) break;
      const bytes = sizeOf(job), bytesMax = Math.min(space.bytesMax, job.batchBytesMax ?? Infinity);
      if (space.bytes && space.bytes + bytes > bytesMax) break;
      taken.push(job);
      Object.assign(space, { jobsLeft: space.jobsLeft - 1, bytes: space.bytes + bytes, bytesMax });
      if (this.isRejected || bytes > LARGE_BYTES) break;
    }
    this.jobs.splice(0, taken.length);
    return taken;
  }

  /** Returns the last of the taken jobs to the queue. */
  putBack(jobs: Publish[]): void {
    this.jobs.unshift(...jobs);
  }

  /** The taken jobs are finished. After a rejection, the wait lasts until the lane is empty, because it may never catch up. */
  progressed(replacements: Publish[]): void {
    this.jobs.unshift(...replacements);
    [this.isRejected, this.isOverloaded, this.fullSince] = [false, false, undefined];
    if (this.reason === undefined) this.since = performance.now();
  }

  /** Puts jobs back. Returns whether the lane must pause before its next attempt. */
  rejected(jobs: Job[], rejection: Rejection): boolean {
    const now = performance.now();
    this.jobs.unshift(...jobs);
    [this.isRejected, this.isOverloaded, this.reason] = [true, rejection.code === "overloaded", describe(rejection)];
    this.fullSince = rejection.reason === "memory_full" ? this.fullSince ?? now : undefined;
    return now - (this.fullSince ?? now) < FULL_MS || !this.makeWayForRemoval(rejection);
  }

  /**
   * Gives up the rejected job and the events that precede a leave or a disconnect. They cannot be sent after it instead,
   * because their targets could then select other sockets. Returns false if no such operation waits.
   */
  private makeWayForRemoval({ message }: Rejection): boolean {
    const end = this.lastRemoval ? this.jobs.indexOf(this.lastRemoval) : -1;
    if (end <= 0) return false;
    const error = new RoomcastError("memory_full", `${message}, and a later leave or disconnect in ${JSON.stringify(this.namespace)} cannot wait`);
    const isDropped = (job: Job, index: number) => index < end && (!index || !("call" in job)), dropped = this.jobs.filter(isDropped);
    this.jobs = this.jobs.filter((job, index) => !isDropped(job, index));
    for (const job of dropped) job.done(error);
    return true;
  }
}

/** Makes a job call `end` after it is done, or after all of its replacements are. */
export function withEnd(job: Job, end: () => void): Job {
  let remaining = 1;
  const finishing = (done: Job["done"]) => (outcome: Outcome) => {
    done(outcome);
    if (!--remaining) end();
  };
  const track = ({ done, replace, ...others }: Publish): Publish => ({
    ...others,
    done: finishing(done),
    replace: replace && (() => {
      const parts = replace();
      remaining += parts.length - 1;
      return parts.map(track);
    }),
  });
  return "call" in job ? { ...job, done: finishing(job.done) } : track(job);
}

export function sizeOf({ publish: { namespace, event, target } }: Publish): number {
  return eventBytes(event) + Buffer.byteLength([namespace, event?.name, target?.rooms, target?.except].join());
}

import { randomBytes } from "node:crypto";
import { Caller, type Call } from "./cluster/caller.js";
import { RoomcastError } from "./errors.js";
import type { NodesOptions } from "./nodes.js";
import type { PublishBatchResponse__Output } from "./protocol/roomcast/v1/PublishBatchResponse.js";
import type { PublishRequest } from "./protocol/roomcast/v1/PublishRequest.js";
import { BATCH_BYTES_MAX, eventBytes, PASSING } from "./sending.js";

/** The offset of a committed operation, or the reason why it failed permanently. */
export type Outcome = string | RoomcastError;

export interface Publish {
  publish: PublishRequest;
  done: (outcome: Outcome) => void;
  /** Returns the jobs that take this job's place in the queue if its event is too large. */
  replace?: (() => Publish[]) | undefined;
}
interface Operation { call: Call<{ offset: string }>; done: (outcome: Outcome) => void }

const BATCH_MAX = 500;
/** A larger event ends its batch, so that no later event can overtake its replacement. */
export const LARGE_BYTES = 256 * 1024;
/** No node accepts a larger event, whatever its settings. */
const EVENT_BYTES_MAX = 5 * 1024 * 1024;

/** A queue of operations that are sent in order. Idempotency keys make the retries of logged events safe. */
export class Outbox {
  readonly caller: Caller;
  private readonly id = randomBytes(9).toString("base64url");
  private keys = 0;
  private readonly jobs: (Publish | Operation)[] = [];
  private running: Promise<void> | undefined;

  constructor(options: NodesOptions) {
    this.caller = new Caller(options);
  }

  push(job: Publish | Operation): void {
    this.jobs.push(job);
    this.running ??= Promise.resolve().then(() => this.run());
  }

  async flush(): Promise<void> {
    while (this.running) await this.running;
  }

  private async run(): Promise<void> {
    for (let job; (job = this.jobs[0]);) {
      if ("call" in job) {
        this.jobs.shift();
        const response = await this.caller.call(job.call);
        job.done(response instanceof RoomcastError ? response : response.offset);
      } else if (size(job) > EVENT_BYTES_MAX) {
        this.jobs.shift();
        this.fail(job, new RoomcastError("too_large", `its ${String(size(job))} bytes exceed the nodes' event_bytes_max`));
      } else await this.send(this.takeBatch());
    }
    this.running = undefined;
  }

  private takeBatch(): Publish[] {
    const batch: Publish[] = [];
    let total = 0;
    for (const job of this.jobs) {
      if ("call" in job) break;
      const bytes = size(job);
      total += bytes;
      if (batch.length && total > BATCH_BYTES_MAX) break;
      if (job.publish.class === "LOGGED") job.publish.key = `${this.id}-${String(++this.keys)}`;
      if (batch.push(job) === BATCH_MAX || bytes > LARGE_BYTES) break;
    }
    this.jobs.splice(0, batch.length);
    return batch;
  }

  private async send(batch: Publish[]): Promise<void> {
    const response = await this.caller.call<PublishBatchResponse__Output>(({ api, metadata }, options, done) => {
      api.PublishBatch({ publishes: batch.map(({ publish }) => publish) }, metadata, options, done);
    }, ({ outcomes }) => {
      batch = batch.filter((job, index) => {
        const { error, published } = outcomes[index] ?? {};
        if (!error) job.done(published?.offset ?? "");
        else if (PASSING.has(error.code)) return true;
        else this.fail(job, new RoomcastError(error.code, error.message));
        return false;
      });
      return !batch.length;
    }, ({ outcomes }) => Math.max(0, ...outcomes.map(({ error }) => error?.retryAfterMs ?? 0)));
    if (response instanceof RoomcastError) for (const job of batch) job.done(response);
  }

  private fail(job: Publish, error: RoomcastError): void {
    if (error.code === "too_large" && job.replace && size(job) > LARGE_BYTES) this.jobs.unshift(...job.replace());
    else job.done(error);
  }
}

function size({ publish: { event, target } }: Publish): number {
  return eventBytes(event) + Buffer.byteLength([event?.name, target?.rooms, target?.except].join());
}

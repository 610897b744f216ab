// Sends the publishes of each namespace in batches, one batch at a time.
//
// There is no background task, because an edge runtime ends the tasks of a request with that request. Each caller waits with its own
// timer, and the first one to find the namespace idle sends the next batch for all.

import { RoomcastError } from "../errors.js";
import { ignore } from "../scope.js";
import type { WireError } from "../wire.js";
import { ATTEMPT_MS, Failure, type Http } from "./http.js";
import type { Outage } from "./outage.js";

/** The API's limit. */
const BATCH_EVENTS_MAX = 1000;
/** Counts characters. At three bytes each, a batch stays far below the API's 8 MiB. A larger event is sent alone. */
const BATCH_LENGTH_MAX = 1_000_000;
/** Further publishes to the namespace fail with `overloaded`. */
const PENDING_MAX = 10_000;
/** After an attempt's time and this margin, its caller is gone, and another one takes over. */
const TAKEOVER_MS = ATTEMPT_MS + 1000;

type Outcome = { ok: true; offset: string } | { ok: false; error: WireError };

interface Publish {
  json: string;
  hasKey: boolean;
  /** When the first attempt that may have been applied was sent. The wall clock also runs while the process is suspended. */
  sentAt: number;
  offset?: string;
  /** The latest failure. */
  failure?: Failure;
  /** The attempts that may have been applied, including one in flight. */
  uncertain: number;
  /** Whether it gets a batch of its own, because one of the publishes in its batch was invalid. */
  isAlone?: boolean;
  /** It is missing if the publish waits for a cluster that is down. */
  outage?: Outage | undefined;
}

interface Queue {
  /** In the order of the calls. */
  publishes: Set<Publish>;
  /** No batch starts before this time. The end of a batch changes it. */
  busyUntil: number;
  /** The callers that wait for the end of a batch. */
  waiting: Set<() => void>;
  failures: number;
}

const isPending = ({ offset, failure, outage }: Publish) => offset === undefined && failure?.isTemporary !== false && !outage?.isLasting;

/** A retry states its age, so that the node rejects it if it may have forgotten the key. */
const toJson = ({ json, hasKey, uncertain, sentAt }: Publish) => (hasKey && uncertain ? `${json.slice(0, -1)},"age_ms":${Math.max(Date.now() - sentAt, 1)}}` : json);

function nextBatch({ publishes }: Queue): Publish[] {
  const batch: Publish[] = [];
  let length = 0;
  for (const publish of publishes) {
    if (!isPending(publish)) continue;
    length += publish.json.length;
    if (batch.length === BATCH_EVENTS_MAX || (batch.length && length > BATCH_LENGTH_MAX)) break;
    batch.push(publish);
    if (publish.isAlone) break;
  }
  return batch;
}

export class Batches {
  readonly #queues = new Map<string, Queue>();

  constructor(readonly http: Http) {}

  /** Returns the event's offset. */
  async publish(namespace: string, json: string, { hasKey, waitForCluster }: { hasKey: boolean; waitForCluster: boolean }): Promise<string> {
    const queue: Queue = this.#queues.get(namespace) ?? { publishes: new Set(), busyUntil: 0, waiting: new Set(), failures: 0 };
    if (queue.publishes.size >= PENDING_MAX) throw new RoomcastError("overloaded", `${PENDING_MAX} publishes are already pending`);
    const publish: Publish = { json, hasKey, sentAt: 0, uncertain: 0, outage: waitForCluster ? undefined : this.http.watchOutage() };
    const deadline = performance.now() + this.http.timeout;
    this.#queues.set(namespace, queue);
    queue.publishes.add(publish);
    // The calls of one task share a batch.
    await Promise.resolve();
    for (let now; isPending(publish) && (now = performance.now()) < deadline; ) {
      if (now >= queue.busyUntil) void this.#send(queue);
      await this.#wait(queue, Math.min(deadline, queue.busyUntil) - now);
    }
    queue.publishes.delete(publish);
    // A retry may have begun just before the deadline, and only its response makes the outcome certain.
    if (isPending(publish) && publish.failure && publish.uncertain) await this.#wait(queue, this.http.attemptMsMin);
    if (!queue.publishes.size && this.#queues.get(namespace) === queue) this.#queues.delete(namespace);
    if (publish.offset !== undefined) return publish.offset;
    const failure = publish.failure ?? new Failure({ code: "unavailable", message: `the publish did not succeed within ${this.http.timeout} ms` });
    throw failure.toError(publish.uncertain > 0);
  }

  async #wait({ waiting }: Queue, ms: number): Promise<void> {
    let wake = ignore;
    const woken = new Promise<void>((resolve) => (wake = resolve));
    const timer = setTimeout(wake, ms);
    waiting.add(wake);
    await woken;
    // Only the caller's own request may touch its timer.
    clearTimeout(timer);
    waiting.delete(wake);
  }

  async #send(queue: Queue): Promise<void> {
    const batch = nextBatch(queue);
    const busyUntil = (queue.busyUntil = performance.now() + TAKEOVER_MS);
    const body = `{"publishes":[${batch.map(toJson).join()}]}`;
    for (const publish of batch) if (!publish.uncertain++) publish.sentAt = Date.now();
    const results = await this.http.attemptJson<{ outcomes: Outcome[] }>({ route: "publish-batch", body }).then(
      ({ outcomes }) => outcomes.map((outcome) => (outcome.ok ? outcome.offset : new Failure(outcome.error))),
      (failure: Failure) => failure,
    );
    const isSplit = batch.length > 1 && results instanceof Failure && results.wire.code === "invalid";
    let retried: Failure | undefined;
    for (const [index, publish] of batch.entries()) {
      const result = Array.isArray(results) ? results[index] : results;
      if (!(result instanceof Failure)) publish.offset ??= result;
      else {
        if (isSplit) publish.isAlone = true;
        else publish.failure = result;
        if (!result.isUncertain) publish.uncertain--;
        if (result.isTemporary) retried = result;
      }
    }
    // The publishes that did not fit into the batch face the same cluster.
    for (const publish of queue.publishes) {
      if (!isPending(publish)) continue;
      publish.outage?.record(results instanceof Failure ? results : {});
      if (publish.outage?.isLasting) publish.failure = results as Failure;
    }
    // A node that rejects single events responds with 200.
    if (retried && Array.isArray(results)) this.http.leave();
    queue.failures = retried ? queue.failures + 1 : 0;
    if (queue.busyUntil === busyUntil) queue.busyUntil = retried ? performance.now() + this.http.pause(queue.failures, retried) : 0;
    for (const wake of queue.waiting) wake();
  }
}

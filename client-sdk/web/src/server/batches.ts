// Sends the publishes of each namespace in batches, one batch at a time.
//
// An edge runtime ends the timers and connections of a request with that request. So there is no background task, and no caller
// awaits a promise of another caller. Each one looks at the queue with its own timer, which also shows that it is alive. The caller of
// the oldest publish sends the next batch for all. If that caller is gone, the next one takes over, and keys make the repetition safe.

import { RoomcastError } from "../errors.js";
import { ignore } from "../scope.js";
import type { WireError } from "../wire.js";
import { Failure } from "./failure.js";
import { ATTEMPT_MS, type Http } from "./http.js";
import { BATCH_BYTES_MAX, type Budget, type Caller, isPending, OVERTAKEN_MS, type Publish, Queue, type Results } from "./queue.js";

/** The API's limit for a body. A node can break the connection for a larger one, which would leave the outcome unknown. */
const PUBLISH_BYTES_MAX = 8 * 1024 * 1024;
/** Further publishes to the namespace fail with `overloaded`. */
const PENDING_MAX = 10_000;
/** A caller looks at the queue after this share of the time that it has waited, so looking adds little to a call's duration. */
const LOOK_SHARE = 1 / 4;
/** Bounds that addition, and the time until a caller that is gone is noticed. */
const LOOK_MS_MAX = 50;
/** A full queue may hold the publishes of callers that are gone. After this time, it does not. */
const EXCESS_MS = 2 * (LOOK_MS_MAX + OVERTAKEN_MS);
/** The size of a batch after a lost response, because a slow link may never carry a full batch within an attempt. */
const SMALL_BATCH_BYTES = 16 * 1024;
/** Batches then grow to the size that the link has been seen to carry in this time. A fast link needs one batch for that. */
const BATCH_MS = ATTEMPT_MS / 2;

type Outcome = { ok: true; offset: string } | { ok: false; error: WireError };

export interface Delivery {
  hasKey: boolean;
  waitForCluster: boolean;
  budget?: Budget;
}

/** A retry states its age, so that the node rejects it if it may have forgotten the key. */
const toJson = ({ json, hasKey, uncertain, sentAt }: Publish) => (hasKey && uncertain ? `${json.slice(0, -1)},"age_ms":${Math.max(Date.now() - sentAt, 1)}}` : json);

export class Batches {
  readonly #queues = new Map<string, Queue>();
  /** All namespaces share the link. */
  #bytesMax = BATCH_BYTES_MAX;

  constructor(readonly http: Http) {}

  /** Returns the event's offset. */
  async publish(namespace: string, json: string, { hasKey, waitForCluster, budget }: Delivery): Promise<string> {
    const bytes = new TextEncoder().encode(json).length;
    if (bytes > PUBLISH_BYTES_MAX) throw new RoomcastError("too_large", `the event has ${bytes} bytes; expected: at most the cluster's event_bytes_max`);
    const queue = this.#queueOf(namespace);
    const caller = this.#callerOf(namespace, queue);
    let settle = ignore;
    const settled = new Promise<void>((resolve) => (settle = resolve));
    const outage = waitForCluster ? undefined : this.http.watchOutage();
    const publish: Publish = { caller, json, bytes, hasKey, isExcess: queue.publishes.size >= PENDING_MAX, outage, budget, settle, sentAt: 0, uncertain: 0 };
    caller.publishes.push(publish);
    queue.publishes.add(publish);
    await settled;
    if (publish.offset !== undefined) return publish.offset;
    const failure = publish.failure ?? new Failure({ code: "unavailable", message: `the publish did not succeed within ${this.http.timeout} ms` });
    throw failure.toError(publish.uncertain > 0);
  }

  #queueOf(namespace: string): Queue {
    // A queue whose callers are all gone has no one else to remove it.
    for (const [name, { firedAt }] of this.#queues) {
      if (performance.now() < firedAt + this.http.timeout + EXCESS_MS) break;
      this.#queues.delete(name);
    }
    const queue = this.#queues.get(namespace) ?? new Queue();
    this.#queues.set(namespace, queue);
    return queue;
  }

  #callerOf(namespace: string, queue: Queue): Caller {
    const now = performance.now();
    // A host can also end a task before its microtasks.
    if (queue.joining && now < queue.joining.startedAt + OVERTAKEN_MS) return queue.joining;
    const caller: Caller = { publishes: [], startedAt: now, deadline: now + this.http.timeout, dueAt: now };
    void Promise.resolve().then(async () => {
      queue.joining = undefined;
      await this.#attend(queue, caller);
      if (!queue.publishes.size && !queue.sender && this.#queues.get(namespace) === queue) this.#queues.delete(namespace);
    });
    return (queue.joining = caller);
  }

  /** Runs until the caller's calls have ended, and so has its batch. */
  async #attend(queue: Queue, caller: Caller): Promise<void> {
    let wake = ignore;
    for (;;) {
      const now = performance.now();
      // After the process was blocked, a response that has arrived meanwhile must precede the deadline.
      this.#settle(queue, caller, Math.min(now, caller.dueAt));
      caller.dueAt = now;
      if (!caller.publishes.length && queue.sender !== caller) return;
      if (queue.sender && queue.isGone(queue.sender)) {
        queue.sender = undefined;
        // A request often ends because its node is slow, and then no attempt would ever time out.
        this.http.leave();
      }
      if (!queue.sender && now >= queue.pausedUntil && queue.awaited().next().value?.caller === caller) void this.#send(queue, caller).then(() => wake());
      const ms = Math.ceil(Math.min(Math.max((now - caller.startedAt) * LOOK_SHARE, 1), LOOK_MS_MAX));
      caller.dueAt = performance.now() + ms;
      await new Promise<void>((resolve) => {
        const timer = setTimeout(() => {
          queue.firedAt = Math.max(queue.firedAt, caller.dueAt);
          resolve();
        }, ms);
        wake = () => resolve(clearTimeout(timer));
      });
    }
  }

  /** Ends the calls that have an outcome, or no time or place left. */
  #settle(queue: Queue, caller: Caller, now: number): void {
    caller.publishes = caller.publishes.filter((publish) => {
      const isRejected = publish.isExcess && !publish.uncertain && now >= caller.startedAt + EXCESS_MS && queue.publishes.size > PENDING_MAX;
      if (isRejected && isPending(publish)) publish.failure = new Failure({ code: "overloaded", message: `${PENDING_MAX} publishes are already pending` });
      // A retry may have begun just before the deadline, and only its response makes the outcome certain.
      const end = caller.deadline + (publish.failure && publish.uncertain && queue.sender ? this.http.attemptMsMin : 0);
      if (isPending(publish) && now < end && !isRejected) {
        // This restores the publish if its caller was wrongly taken for gone.
        queue.publishes.add(publish);
        return true;
      }
      queue.publishes.delete(publish);
      publish.settle();
      return false;
    });
  }

  async #send(queue: Queue, sender: Caller): Promise<void> {
    const batch = queue.nextBatch(this.#bytesMax);
    if (!batch.length) return;
    queue.sender = sender;
    const body = `{"publishes":[${batch.map(toJson).join()}]}`;
    for (const publish of batch) {
      if (!publish.uncertain++) publish.sentAt = Date.now();
      if (publish.budget && publish.caller === sender) publish.budget.left--;
    }
    const [bytes, startedAt] = [batch.reduce((sum, publish) => sum + publish.bytes, 0), performance.now()];
    // A single event cannot be split, so its retry gets more time instead.
    const ms = bytes > this.#bytesMax && batch.some(({ uncertain }) => uncertain > 1) ? 2 * ATTEMPT_MS : ATTEMPT_MS;
    const results = await this.http.attemptJson<{ outcomes?: Outcome[] }>({ route: "publish-batch", body }, ms).then(
      ({ outcomes }): Results => (outcomes?.length === batch.length
        ? outcomes.map((outcome) => (outcome.ok ? outcome.offset : new Failure(outcome.error)))
        : new Failure({ code: "internal", message: "the response lacks the outcomes of the batch; expected: the API port of a node" })),
      (failure: Failure) => failure,
    );
    const carried = (bytes * BATCH_MS) / Math.max(performance.now() - startedAt, 1);
    if (Array.isArray(results)) this.#bytesMax = Math.min(Math.max(this.#bytesMax, carried), BATCH_BYTES_MAX);
    else if (results.isUncertain) this.#bytesMax = SMALL_BATCH_BYTES;
    const retried = queue.record(sender, batch, results);
    if (queue.sender !== sender) return;
    // A node that rejects single events responds with 200.
    if (retried && Array.isArray(results)) this.http.leave();
    queue.sender = undefined;
    queue.failures = retried ? queue.failures + 1 : 0;
    queue.pausedUntil = retried ? performance.now() + this.http.pause(queue.failures, retried) : 0;
  }
}

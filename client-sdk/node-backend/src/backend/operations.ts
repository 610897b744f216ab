import { Progress } from "../progress.js";
import type { FromBackend } from "../protocol/roomcast/v1/FromBackend.js";
import type { Operation } from "../protocol/roomcast/v1/Operation.js";
import type { Result__Output } from "../protocol/roomcast/v1/Result.js";
import { describe, eventBytes, exceedsShare, PASSING, RETRY_PAUSE_MS, retryPause, SMALL_BATCH_BYTES, type Rejection } from "../sending.js";
import { WaitReporter, type Wait } from "../waits.js";
import { batches } from "./batches.js";
import type { Link } from "./link.js";

export type Result = Result__Output;
/**
 * - `ordered`: repeated until it has a result. Later packets of its namespace wait for it.
 * - `background`: repeated too, but nothing waits for it.
 * - `once`: repeated only if it was certainly not applied.
 */
export type Mode = "ordered" | "background" | "once";

interface Pending {
  number: number;
  operation: Operation;
  lane: Lane;
  mode: Mode;
  settle: ((result: Result) => void) | undefined;
  /** Whether it has an attempt on the current stream that has not failed. */
  isSent: boolean;
  /** Its steps in the progress of its lane and of all lanes. Only an ordered operation has them. */
  steps: [lane: number, all: number] | undefined;
  /** Set if the operation changes rooms or data. */
  change: Change | undefined;
}

/**
 * A change of rooms or data has no idempotency key, so its retry could undo a later change. A namespace's changes therefore
 * settle in order, and a retry repeats the later ones too. `previous` and `next` are the numbers of the neighbouring changes.
 */
interface Change {
  previous: number;
  next?: number;
  /** The result that waits for the previous change. */
  result?: Result | undefined;
}

/** The pending operations of one namespace. */
class Lane implements Wait {
  since = performance.now();
  reason: string | undefined;
  readonly pending = new Set<Pending>();
  readonly progress = new Progress();
  lastChange = 0;
  /** The pending operations that are repeated until they have a result, and how many of them the node has yet to respond to. */
  repeated = 0;
  inFlight = 0;
  /** The last emit with acknowledgements since the last retry. Its success shows only when the clients respond. */
  lastAsk = 0;
  /** A held lane sends nothing until its pause is over, and nothing is in flight. */
  isHeld = false;
  pause: { timer: NodeJS.Timeout; until: number } | undefined;

  constructor(readonly namespace: string) {}
}

/** The lane of the operations without a namespace, such as registrations. */
const NO_NAMESPACE = "";
/** The message with which a node rejects an operation only because another one has failed, possibly in another namespace. */
const FOLLOWS_FAILURE = "an earlier operation awaits its retry";
/** After this many retries without a success, the node may be cut off from its cluster. Each further node gets twice as many. */
const RETRIES_PER_NODE = 10;
/** The most operations of one namespace that wait for the cluster. Together with small events, they take some hundred megabytes. */
export const PENDING_MAX = 1_000_000;
/** The approximate size of an operation without its event and its room names. */
const OPERATION_BYTES = 500;

/**
 * The operations of this process that have no result yet. They are sent in order, and again after a failure.
 *
 * After a temporary failure, a node rejects the stream's logged operations until a message has the field `retry`. That message
 * is sent at once, and only the failed namespace pauses.
 */
export class Operations {
  private readonly pending = new Map<number, Pending>();
  /** Only namespaces with pending operations have a lane. */
  private readonly lanes = new Map<string, Lane>();
  private readonly progress = new Progress();
  private readonly reporter = new WaitReporter(() => [...this.lanes.values()].filter(({ repeated }) => repeated), () => this.link().failure);
  private unsent: Pending[] = [];
  /** Whether `unsent` has gained repeated operations, which are out of order and may be in it already. */
  private isUnsorted = false;
  private posted: Operation[] = [];
  private last = 0;
  /** The last operation before the latest stream ended. */
  private lastLost = 0;
  /** The last repeated operation that does not fit into a small message. */
  private lastLarge = 0;
  /** The offset of the last logged operation, by namespace. */
  readonly offsets = new Map<string, { number: number; offset: string }>();
  /** The registration in flight. Later operations wait for it, because their events may invite clients to a new namespace. */
  private registration = 0;
  private retries = 0;
  private retriedAt = -Infinity;
  private owesRetry = false;

  constructor(private readonly link: () => Link) {}

  get size(): number {
    return this.pending.size;
  }

  /** Whether every operation that is repeated has its result. */
  get isDrained(): boolean {
    for (const { repeated } of this.lanes.values()) if (repeated) return false;
    return true;
  }

  /** Whether a large operation of an ended stream still has no result. */
  get repeatsLarge(): boolean {
    return this.pending.has(this.lastLarge);
  }

  /** Whether a namespace has used its share of `PENDING_MAX`. */
  isFull(namespace: string): boolean {
    return exceedsShare(this.lanes.get(namespace)?.pending.size ?? 0, this.size, PENDING_MAX);
  }

  /** Whether a namespace's operations wait for a retry. */
  isHeld(namespace: string): boolean {
    return this.lanes.get(namespace)?.isHeld ?? false;
  }

  submit(operation: Operation, mode: Mode, settle?: (result: Result) => void): void {
    const number = operation.number = ++this.last, { namespace = NO_NAMESPACE } = operation;
    let lane = this.lanes.get(namespace);
    if (!lane) this.lanes.set(namespace, lane = new Lane(namespace));
    if (mode !== "once" && !lane.repeated++) {
      lane.since = performance.now();
      this.reporter.watch();
    }
    const change = (operation.socketsJoin ?? operation.socketsLeave ?? operation.setData) ? this.appendChange(lane) : undefined;
    const steps: Pending["steps"] = mode === "ordered" ? [lane.progress.begin(), this.progress.begin()] : undefined;
    const pending = { number, operation, lane, mode, settle, isSent: false, steps, change };
    this.pending.set(number, pending);
    lane.pending.add(pending);
    this.unsent.push(pending);
    this.link().schedule();
  }

  private appendChange(lane: Lane): Change {
    const previous = lane.lastChange, change = this.pending.get(previous)?.change;
    if (change) change.next = this.last;
    lane.lastChange = this.last;
    return { previous };
  }

  request(operation: Operation, mode: Mode): Promise<Result> {
    return new Promise((resolve) => { this.submit(operation, mode, resolve); });
  }

  /** Sends an operation without a result, unless no node is connected. */
  post(operation: Operation): void {
    if (!this.link().welcome) return;
    this.posted.push(operation);
    this.link().schedule();
  }

  /** Calls back, possibly at once, after the earlier ordered operations of a namespace and all registrations are committed. */
  afterCommit(namespace: string, callback: () => void): void {
    const lane = this.lanes.get(namespace), registered = () => {
      const registrations = this.lanes.get(NO_NAMESPACE);
      if (registrations) registrations.progress.after(callback);
      else callback();
    };
    if (lane) lane.progress.after(registered);
    else registered();
  }

  /** Like `afterCommit`, for all namespaces. */
  afterAllCommits(callback: () => void): void {
    this.progress.after(callback);
  }

  offset(namespace: string): string {
    return this.offsets.get(namespace)?.offset ?? "";
  }

  settle(result: Result): void {
    const { number, error } = result, found = this.pending.get(number);
    if (!found?.isSent) return;
    const { lane } = found;
    if (found.mode !== "once") lane.inFlight--;
    if (error && (found.mode === "once" ? error.code === "unavailable" && found.operation.ask : PASSING.has(error.code))) {
      found.isSent = false;
      this.failed(lane, error);
    } else if (!found.change) this.finish(found, result);
    else {
      found.change.result = result;
      if (!this.pending.has(found.change.previous)) this.finishChanges(found);
    }
    this.resume(lane);
  }

  private failed(lane: Lane, error: Rejection): void {
    [lane.isHeld, this.owesRetry] = [true, true];
    this.link().schedule();
    if (error.message !== FOLLOWS_FAILURE) {
      lane.reason = describe(error);
      this.pause(lane, error.retryAfterMs);
    } else if (lane.reason !== undefined && !lane.pause) {
      // A retry time adds a random part, which keeps the lane from following the same failing lane again.
      this.pause(lane, RETRY_PAUSE_MS);
    }
  }

  /** The operations of a lane share one pause, so a later retry time extends it. */
  private pause(lane: Lane, retryAfterMs = 0): void {
    const now = performance.now();
    if (lane.pause && now + retryAfterMs <= lane.pause.until) return;
    const ms = retryPause(RETRY_PAUSE_MS, retryAfterMs);
    clearTimeout(lane.pause?.timer);
    const timer = setTimeout(() => {
      lane.pause = undefined;
      if (lane.reason !== undefined) this.countRetry();
      this.resume(lane);
    }, ms);
    [lane.isHeld, lane.pause] = [true, { timer, until: now + ms }];
  }

  /** The retries of different lanes within one pause count as one. */
  private countRetry(): void {
    if (performance.now() < this.retriedAt + RETRY_PAUSE_MS) return;
    this.retriedAt = performance.now();
    const doublings = Math.log2(++this.retries / RETRIES_PER_NODE);
    if (doublings >= 0 && Number.isInteger(doublings)) this.link().redial();
  }

  /** Queues the operations of a held lane again, if it is ready. Keys and sequence numbers prevent duplicates. */
  private resume(lane: Lane): void {
    if (!lane.isHeld || lane.pause || lane.inFlight) return;
    [lane.isHeld, this.isUnsorted] = [false, true];
    for (const pending of lane.pending) {
      if (pending.change) [pending.isSent, pending.change.result] = [false, undefined];
      if (pending.isSent) continue;
      if (pending.number === this.registration) this.registration = 0;
      this.unsent.push(pending);
    }
    this.link().schedule();
  }

  private finishChanges(first: Pending | undefined): void {
    for (let found = first; found?.change?.result; found = this.pending.get(found.change.next ?? 0)) this.finish(found, found.change.result);
  }

  private finish(found: Pending, result: Result): void {
    const { number, done } = result, { lane, steps } = found;
    this.pending.delete(number);
    lane.pending.delete(found);
    if (found.mode !== "once") lane.repeated--;
    // After a failure, the wait lasts until the lane is empty, because it may never catch up.
    if (!lane.repeated) lane.reason = undefined;
    if (found.mode !== "once" && lane.reason === undefined) lane.since = performance.now();
    if (number === this.registration) this.link().schedule();
    if (done?.offset && steps && number > (this.offsets.get(lane.namespace)?.number ?? 0)) {
      this.offsets.set(lane.namespace, { number, offset: done.offset });
      this.retries = 0;
    }
    if (steps) {
      lane.progress.end(steps[0]);
      this.progress.end(steps[1]);
    }
    if (!lane.pending.size) {
      clearTimeout(lane.pause?.timer);
      this.lanes.delete(lane.namespace);
    }
    found.settle?.(result);
  }

  /** Call after a stream has ended. */
  lost(): void {
    this.fail(({ mode, isSent, operation }) => mode === "once" && (isSent || Boolean(operation.call)), "lost", "the node is gone");
    [this.posted, this.unsent, this.registration, this.lastLost] = [[], [], 0, this.last];
    for (const pending of this.pending.values()) pending.isSent = false;
    for (const lane of this.lanes.values()) {
      clearTimeout(lane.pause?.timer);
      [lane.isHeld, lane.pause, lane.inFlight] = [true, undefined, 0];
      this.resume(lane);
    }
  }

  /** Gives up the pending operations that match. Call this only while there is no stream. */
  fail(matches: (pending: Pending) => boolean, code: string, message: string): void {
    for (const [number, pending] of [...this.pending]) if (matches(pending)) this.finish(pending, { number, error: { code, message } });
    this.unsent = this.unsent.filter(({ number }) => this.pending.has(number));
  }

  /** Adds the unsent operations to the next write. */
  collect(messages: FromBackend[]): void {
    if (this.owesRetry) {
      // The node may have rejected any operation in flight. Later ones must not overtake it.
      for (const lane of this.lanes.values()) {
        if (lane.inFlight) lane.isHeld = true;
        if (this.pending.get(lane.lastAsk)?.isSent) this.pause(lane);
        lane.lastAsk = 0;
      }
      messages.push({ operations: { operations: [], retry: true } });
      this.owesRetry = false;
    }
    if (this.pending.has(this.registration)) return;
    const unsent = this.takeUnsent();
    // On a slow link, pings wait for the backlog. Only the results of small messages then show in time that the node is alive.
    const bytesMax = Number(unsent[0]?.number) <= this.lastLost ? SMALL_BATCH_BYTES : undefined;
    for (const operations of batches(this.posted.splice(0).concat(unsent), bytesOf, bytesMax)) messages.push({ operations: { operations } });
  }

  private takeUnsent(): Operation[] {
    if (this.isUnsorted) this.unsent = [...new Set(this.unsent)].sort((a, b) => a.number - b.number);
    this.isUnsorted = false;
    const taken: Operation[] = [];
    let count = 0;
    for (const pending of this.unsent) {
      const { number, operation, lane } = pending;
      count++;
      // A held lane queues its operations again when it resumes.
      if (lane.isHeld) continue;
      pending.isSent = true;
      if (pending.mode !== "once") lane.inFlight++;
      if (operation.ask) lane.lastAsk = number;
      if (number <= this.lastLost && !("register" in operation) && bytesOf(operation) > SMALL_BATCH_BYTES) this.lastLarge = number;
      taken.push(operation);
      if (!("register" in operation)) continue;
      this.registration = number;
      break;
    }
    this.unsent.splice(0, count);
    return taken;
  }

  /** Whether an operation has yet to be sent. */
  isQueued({ number }: Operation): boolean {
    return this.pending.get(Number(number))?.isSent === false;
  }
}

/** An upper bound for the encoded size. */
function bytesOf(operation: Operation): number {
  if ("register" in operation) return Infinity;
  const { emit, ask, tell, packet, setData, socketsJoin, socketsLeave, disconnectSockets } = operation;
  const change = socketsJoin ?? socketsLeave, target = (emit ?? ask ?? change ?? disconnectSockets)?.target;
  const event = (emit ?? ask ?? tell)?.event;
  let characters = (setData?.data?.length ?? 0) + (event?.name?.length ?? 0);
  for (const names of [target?.rooms, target?.except, change?.rooms]) for (const name of names ?? []) characters += name.length + 1;
  return OPERATION_BYTES + 3 * characters + eventBytes(event) + (packet?.data?.length ?? 0);
}

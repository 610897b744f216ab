import type { FromBackend } from "../protocol/roomcast/v1/FromBackend.js";
import type { Operation } from "../protocol/roomcast/v1/Operation.js";
import type { Result__Output } from "../protocol/roomcast/v1/Result.js";
import { eventBytes, PASSING, retryPause } from "../sending.js";
import { batches } from "./batches.js";
import type { Link } from "./link.js";

export type Result = Result__Output;
/**
 * - `ordered`: repeated until it has a result. Later packets wait for it.
 * - `background`: repeated too, but nothing waits for it.
 * - `once`: repeated only if it was certainly not applied.
 */
export type Mode = "ordered" | "background" | "once";

interface Pending {
  operation: Operation;
  mode: Mode;
  settle: ((result: Result) => void) | undefined;
  isSent: boolean;
  /** The attempts on the current stream that have no result yet. */
  attempts: number;
  /** Set if the operation changes rooms or data. */
  change: Change | undefined;
}

/**
 * A change of rooms or data has no idempotency key, so its retry could undo a later change. Changes therefore settle in
 * order, and a retry repeats the later ones too. `previous` and `next` are the numbers of the neighbouring changes.
 */
interface Change {
  previous: number;
  next?: number;
  /** The result that waits for the previous change. */
  result?: Result | undefined;
}

const RETRY_PAUSE_MS = 200;
/** After this many retries without a success, the node may be cut off from its cluster. Each further node gets twice as many. */
const RETRIES_PER_NODE = 10;
/** The approximate size of an operation without its event and its room names. */
const OPERATION_BYTES = 500;

/** The operations of this process that have no result yet. They are sent in order, and again after a failure. */
export class Operations {
  private readonly pending = new Map<number, Pending>();
  private unsent: Operation[] = [];
  private last = 0;
  private lastChange = 0;
  /** No ordered operation up to this number is pending. */
  private settledThrough = 0;
  /** Callbacks by the number of the operation that they follow. */
  private readonly waiting = new Map<number, (() => void)[]>();
  /** The offset of the last logged operation, by namespace. */
  readonly offsets = new Map<string, { number: number; offset: string }>();
  /** The registration in flight. Later operations wait for it, because their events may invite clients to a new namespace. */
  private registration = 0;
  private retry: NodeJS.Timeout | undefined;
  private retryAt = 0;
  private retries = 0;
  private isRetry = false;

  constructor(private readonly link: () => Link) {}

  get size(): number {
    return this.pending.size;
  }

  /** Whether every operation that is repeated has its result. */
  get isDrained(): boolean {
    for (const { mode } of this.pending.values()) if (mode !== "once") return false;
    return true;
  }

  submit(operation: Operation, mode: Mode, settle?: (result: Result) => void): void {
    operation.number = ++this.last;
    const change = (operation.socketsJoin ?? operation.socketsLeave ?? operation.setData) ? this.appendChange() : undefined;
    this.pending.set(this.last, { operation, mode, settle, isSent: false, attempts: 0, change });
    this.unsent.push(operation);
    this.advance();
    this.link().schedule();
  }

  private appendChange(): Change {
    const previous = this.lastChange, change = this.pending.get(previous)?.change;
    if (change) change.next = this.last;
    this.lastChange = this.last;
    return { previous };
  }

  request(operation: Operation, mode: Mode): Promise<Result> {
    return new Promise((resolve) => { this.submit(operation, mode, resolve); });
  }

  /** Sends an operation without a result, unless no node is connected. */
  post(operation: Operation): void {
    if (!this.link().welcome) return;
    this.unsent.push(operation);
    this.link().schedule();
  }

  /** Calls back, possibly at once, after all earlier ordered operations are committed. */
  afterCommit(callback: () => void): void {
    if (this.settledThrough === this.last) callback();
    else if (!this.waiting.get(this.last)?.push(callback)) this.waiting.set(this.last, [callback]);
  }

  offset(namespace: string): string {
    return this.offsets.get(namespace)?.offset ?? "";
  }

  settle(result: Result): void {
    const { number, error } = result, found = this.pending.get(number);
    if (!found) return;
    found.attempts--;
    // At protocol level 1, the end of a socket has the code of a temporary failure.
    const isGone = found.operation.setData && error?.message.includes("socket is gone");
    if (error && !isGone && (found.mode === "once" ? error.code === "unavailable" && found.operation.ask : PASSING.has(error.code))) {
      found.isSent = false;
      this.scheduleRetry(error.retryAfterMs);
    } else if (!found.change) this.finish(found, result);
    else if (found.isSent && !found.attempts) {
      found.change.result = result;
      if (!this.pending.has(found.change.previous)) this.finishChanges(found);
    }
  }

  /** All operations share one retry, so a later retry time postpones it. */
  private scheduleRetry(retryAfterMs = 0): void {
    if (this.retry && (!retryAfterMs || performance.now() + retryAfterMs <= this.retryAt)) return;
    const pause = retryPause(RETRY_PAUSE_MS, retryAfterMs);
    clearTimeout(this.retry);
    this.retryAt = performance.now() + pause;
    this.retry = setTimeout(() => {
      const doublings = Math.log2(++this.retries / RETRIES_PER_NODE);
      if (doublings >= 0 && Number.isInteger(doublings)) this.link().redial();
      else this.repeat();
    }, pause);
  }

  private finishChanges(first: Pending | undefined): void {
    for (let found = first; found?.change?.result; found = this.pending.get(found.change.next ?? 0)) this.finish(found, found.change.result);
  }

  private finish(found: Pending, result: Result): void {
    const { number, done } = result;
    this.pending.delete(number);
    if (number === this.registration) this.link().schedule();
    const { namespace = "/" } = found.operation;
    if (done?.offset && found.mode === "ordered" && number > (this.offsets.get(namespace)?.number ?? 0)) {
      this.offsets.set(namespace, { number, offset: done.offset });
      this.retries = 0;
    }
    this.advance();
    found.settle?.(result);
  }

  private advance(): void {
    while (this.settledThrough < this.last && this.pending.get(this.settledThrough + 1)?.mode !== "ordered") {
      const callbacks = this.waiting.get(++this.settledThrough) ?? [];
      this.waiting.delete(this.settledThrough);
      for (const callback of callbacks) callback();
    }
  }

  /** Call after a stream has ended. */
  lost(): void {
    this.fail(({ mode, isSent, operation }) => mode === "once" && (isSent || Boolean(operation.call)), "lost", "the node is gone");
    for (const pending of this.pending.values()) pending.attempts = 0;
    this.repeat();
  }

  /** Gives up the pending operations that match. */
  fail(matches: (pending: Pending) => boolean, code: string, message: string): void {
    for (const [number, pending] of [...this.pending]) if (matches(pending)) this.finish(pending, { number, error: { code, message } });
    this.unsent = this.unsent.filter(({ number }) => this.pending.has(Number(number)));
  }

  /** Queues the pending operations again. Keys and sequence numbers prevent duplicates. */
  private repeat(): void {
    clearTimeout(this.retry);
    [this.retry, this.registration, this.isRetry] = [undefined, 0, true];
    for (const pending of this.pending.values()) if (pending.change) [pending.isSent, pending.change.result] = [false, undefined];
    this.unsent = [...this.pending.values()].filter(({ mode, isSent }) => mode !== "once" || !isSent).map(({ operation }) => operation);
    this.link().schedule();
  }

  /** Adds the unsent operations to the next write. */
  collect(messages: FromBackend[]): void {
    if (!this.unsent.length || this.retry || this.pending.has(this.registration)) return;
    const sent = this.unsent.splice(0, this.unsent.findIndex((operation) => "register" in operation) + 1 || Infinity);
    for (const operation of sent) {
      const number = Number(operation.number), pending = this.pending.get(number);
      if (pending) [pending.isSent, pending.attempts] = [true, pending.attempts + 1];
      if ("register" in operation) this.registration = number;
    }
    for (const operations of batches(sent, bytesOf)) {
      messages.push({ operations: { operations, retry: this.isRetry } });
      this.isRetry = false;
    }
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

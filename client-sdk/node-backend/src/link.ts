import { randomBytes } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import { status, type ClientDuplexStream, type StatusObject } from "@grpc/grpc-js";
import { isDropped } from "./quiet.js";
import { BATCH_BYTES_MAX, eventBytes, fits, PASSING, within } from "./sending.js";
import { warn, type Node, type Nodes } from "./nodes.js";
import type { FromBackend } from "./protocol/roomcast/v1/FromBackend.js";
import type { Operation } from "./protocol/roomcast/v1/Operation.js";
import type { Registration } from "./protocol/roomcast/v1/Registration.js";
import type { Result__Output } from "./protocol/roomcast/v1/Result.js";
import type { ToBackend__Output } from "./protocol/roomcast/v1/ToBackend.js";

type Stream = ClientDuplexStream<FromBackend, ToBackend__Output>;

/** What a node asks, and the way back: only as long as the stream on which it came is there. */
export interface Call {
  number: number;
  asked: ToBackend__Output;
  reply: (message: FromBackend) => void;
}

interface Pending {
  operation: Operation;
  settle: (result: Result__Output) => void;
}

const REDIAL_PAUSE_MS = { min: 50, max: 2000 };
const BATCH_OPERATIONS_MAX = 500;
const GOODBYE_MS = 5000;
/** What an operation takes in a message, beside its event. */
const OPERATION_BYTES = 200;
const AGAIN_PAUSE_MS = 200;
/** What this package needs of a node: `Welcome.level`. */
const LEVEL = 1;

/**
 * One stream to one node at a time. Operations leave in the order in which they were begun, those of a callback
 * together, and are kept until their result is there: after a lost node the next one gets them again, and each is
 * carried out once.
 */
export class Link {
  /** Resolves when a node has said Welcome for the first time. */
  readonly ready: Promise<void>;
  /** The offset of the last logged operation, by namespace. */
  private readonly offsets = new Map<string, { number: number; offset: string }>();
  private readonly id = randomBytes(9).toString("base64url");
  private number = 0;
  /** What the log has to carry out, by number. */
  private readonly pending = new Map<number, Pending>();
  /** Questions, which wait for others, and operations of a call: lost with the stream. */
  private readonly questions = new Map<number, Pending>();
  /** Who waits for what was begun up to a number. */
  private readonly waiting = new Map<number, { promise: Promise<void>; resolve: () => void }>();
  private batch: Operation[] = [];
  private stream: Stream | undefined;
  private node: Node | undefined;
  private again: NodeJS.Timeout | undefined;
  private closed = false;
  private closing: Promise<void> | undefined;
  private welcomed: () => void = () => undefined;
  private readonly over: Promise<void>;

  constructor(
    private readonly nodes: Nodes,
    private readonly name: string,
    readonly registrations: Registration[],
    private readonly heard: (call: Call) => void,
    /** The stream is there, for the first time or again. */
    private readonly welcome: (link: Link) => void,
  ) {
    this.ready = new Promise((resolve) => { this.welcomed = resolve; });
    this.over = this.run();
  }

  private async run(): Promise<void> {
    for (let pause = REDIAL_PAUSE_MS.min; !this.closed; pause = Math.min(pause * 2, REDIAL_PAUSE_MS.max)) {
      if (await this.serve(this.nodes.dial())) pause = REDIAL_PAUSE_MS.min;
      await this.pause(pause * (0.5 + Math.random()));
    }
  }

  private async pause(ms: number): Promise<void> {
    if (!this.closed) await sleep(ms);
  }

  /** Until the stream ends. Has the node said Welcome? */
  private serve(node: Node): Promise<boolean> {
    return new Promise((resolve) => {
      let welcome = false;
      const stream = node.backend.Serve(node.metadata);
      const reply = (message: FromBackend) => { if (this.stream === stream) stream.write(message); };
      stream.on("data", (asked: ToBackend__Output) => {
        if (asked.message === "result" && asked.result) this.settle(asked.result);
        else if (asked.message !== "welcome") this.heard({ number: asked.call, asked, reply });
        else if ((asked.welcome?.level ?? 0) < LEVEL) {
          warn(`roomcast: not every node is known to have a version that this package can use (${node.address})`);
          stream.cancel();
        } else {
          welcome = true;
          [this.stream, this.node] = [stream, node];
          this.repeat();
          this.welcomed();
          this.welcome(this);
        }
      });
      stream.on("error", () => undefined); // `status` follows.
      stream.on("status", ({ code, details }: StatusObject) => {
        if (this.stream === stream) this.stream = this.node = undefined;
        node.close();
        if (!welcome && code !== status.OK) warn(`roomcast: ${node.address} does not take this program (is it an API address?): ${details}`);
        for (const number of this.questions.keys()) this.settle(lost(number));
        resolve(welcome);
      });
      stream.write({ hello: { name: this.name, namespaces: this.registrations } });
    });
  }

  private settle(result: Result__Output): void {
    const { number } = result;
    const found = this.pending.get(number) ?? this.questions.get(number);
    if (!found) return;
    // Data for a socket that has just gone is no news, and else it is sent again with the next change.
    if (result.error && this.pending.has(number) && !found.operation.setData) {
      if (PASSING.has(result.error.code)) {
        this.again ??= setTimeout(() => { this.repeat(); }, AGAIN_PAUSE_MS);
        return;
      }
      warn(`roomcast: refused: ${result.error.message}`);
    }
    this.pending.delete(number);
    this.questions.delete(number);
    const { namespace = "/" } = found.operation;
    if (result.done?.offset && number > (this.offsets.get(namespace)?.number ?? 0)) {
      this.offsets.set(namespace, { number, offset: result.done.offset });
    }
    found.settle(result);
    for (const [behind, { resolve }] of this.waiting) {
      if (this.first() <= behind) break;
      this.waiting.delete(behind);
      resolve();
    }
  }

  /** Sends what has no result once more, in its order: keys keep an event from being two. */
  private repeat(): void {
    this.again = undefined;
    this.batch = [...this.pending.values()].map(({ operation }) => operation);
    this.flush();
  }

  private first(): number {
    const next = this.pending.keys().next();
    return next.done ? Infinity : next.value;
  }

  /** Everything that was begun before now is in the log, and applied at our node. */
  settled(): Promise<void> {
    const behind = this.number;
    if (this.first() > behind) return Promise.resolve();
    const known = this.waiting.get(behind);
    if (known) return known.promise;
    let resolve: () => void = () => undefined;
    const promise = new Promise<void>((done) => { resolve = done; });
    this.waiting.set(behind, { promise, resolve });
    return promise;
  }

  /** Where a namespace's log stood after the last thing that this process has done there. */
  offset(namespace: string): string {
    return this.offsets.get(namespace)?.offset ?? "";
  }

  /** Begins an operation. What a node refuses is told in the result, never thrown. */
  operate(namespace: string, what: Operation): Promise<Result__Output> {
    const number = ++this.number;
    if (isDropped(Boolean(what.emit ?? what.ask))) return Promise.resolve({ number });
    const operation: Operation = { ...what, namespace, number };
    if (!fits(eventOf(what))) {
      return Promise.resolve({ number, outcome: "error", error: { code: "too_large", message: "too large" } });
    }
    const waits = what.ask ?? what.tell ?? what.call;
    const logged = what.emit && (what.emit.class ?? "LOGGED") === "LOGGED";
    if (logged) operation.emit = { ...what.emit, key: `${this.id}-${String(number)}` };
    return new Promise((settle) => {
      if (waits && !this.stream) {
        settle(lost(number));
        return;
      }
      if (what.emit && !logged) {
        operation.number = 0;
        settle({ number });
      } else (waits ? this.questions : this.pending).set(number, { operation, settle });
      if (this.stream && this.batch.push(operation) === 1) queueMicrotask(() => { this.flush(); });
    });
  }

  private flush(): void {
    const { batch, stream } = this;
    this.batch = [];
    if (!stream) return;
    let operations: Operation[] = [], bytes = 0;
    for (const operation of batch) {
      const size = OPERATION_BYTES + eventBytes(eventOf(operation));
      if (operations.length && (operations.length >= BATCH_OPERATIONS_MAX || bytes + size > BATCH_BYTES_MAX)) {
        stream.write({ operations: { operations } });
        [operations, bytes] = [[], 0];
      }
      operations.push(operation);
      bytes += size;
    }
    if (operations.length === 1) stream.write({ operation: operations[0] });
    else if (operations.length) stream.write({ operations: { operations } });
  }

  /** The node that has applied what this link has done. */
  async reader(): Promise<Node> {
    await this.ready;
    for (let tries = 0; !this.node; tries++) {
      if (this.closed || tries > 500) throw new Error("roomcast: no node can be reached");
      await sleep(20);
    }
    return this.node;
  }

  /** No new calls; waits until the open ones are answered and everything is in the log. */
  close(): Promise<void> {
    return this.closing ??= this.end();
  }

  private async end(): Promise<void> {
    await within(GOODBYE_MS, this.settled());
    clearTimeout(this.again);
    this.closed = true;
    this.flush();
    this.stream?.write({ goodbye: {} });
    if (!await within(GOODBYE_MS, this.over)) this.stream?.cancel();
    await this.over;
  }
}

function lost(number: number): Result__Output {
  return { number, outcome: "error", error: { code: "unavailable", message: "the node is gone" } };
}

function eventOf({ emit, ask, tell }: Operation) {
  return (emit ?? ask ?? tell)?.event;
}

import { setTimeout as sleep } from "node:timers/promises";
import { Nodes, warn, type Node, type NodesOptions } from "../nodes.js";
import type { FromBackend } from "../protocol/roomcast/v1/FromBackend.js";
import type { Hello } from "../protocol/roomcast/v1/Hello.js";
import type { ToBackend__Output } from "../protocol/roomcast/v1/ToBackend.js";
import type { Welcome__Output } from "../protocol/roomcast/v1/Welcome.js";
import { within } from "../sending.js";
import { Stream } from "./stream.js";

/** A request from a node. A reply is dropped if the request's stream has ended. */
export interface Call {
  number: number;
  message: ToBackend__Output;
  reply: (message: FromBackend) => void;
}

export interface LinkHandler {
  /** The link waits while this returns false. */
  isNeeded: () => boolean;
  /** Whether the last stream may have ended only because a large message has delayed its pings. */
  isSlow: () => boolean;
  hello: () => Hello;
  /** Learns why a stream has ended before its Welcome. Returns true if the next Hello avoids that reason. */
  rejected: (reason: string) => boolean;
  welcomed: (welcome: Welcome__Output) => void;
  called: (call: Call) => void;
  /** Receives the messages that are not calls. */
  notified: (message: ToBackend__Output) => void;
  lost: () => void;
  /** The link has stopped permanently, because a node is too old. */
  mismatched: (message: string) => void;
  /** Returns the messages that precede the replies in the next write. */
  collect: () => FromBackend[];
}

/** The longest pause is shorter than the time for which nodes keep a process's sockets. */
const REDIAL_PAUSE_MS = { min: 10, max: 500 };
const GOODBYE_MS = 5000;

/** Keeps a stream to one node at a time, and writes to it once per turn of the event loop. */
export class Link {
  /** Resolves after the first Welcome, or after a mismatch. */
  readonly ready: Promise<void>;
  /** The Welcome of the current stream. */
  welcome: Welcome__Output | undefined;
  /** The node of the current stream. */
  node: Node | undefined;
  /** Why the last stream was not welcomed, until another one is. */
  failure: string | undefined;
  private stream: Stream | undefined;
  private replies: FromBackend[] = [];
  private isScheduled = false;
  private queuedCalls = 0;
  private isClosed = false;
  private setReady: () => void = () => undefined;
  private readonly running: Promise<void>;

  /** A background link does not keep the process alive. */
  constructor(options: NodesOptions, private readonly handler: LinkHandler, readonly isBackground = false) {
    this.ready = new Promise((resolve) => { this.setReady = resolve; });
    this.running = this.run(new Nodes(options));
  }

  get isCongested(): boolean {
    return this.stream?.isCongested ?? true;
  }

  private async run(nodes: Nodes): Promise<void> {
    // The application first gets to declare its namespaces and middlewares.
    await new Promise(setImmediate);
    for (let pause = REDIAL_PAUSE_MS.min; !this.isClosed; pause = Math.min(pause * 2, REDIAL_PAUSE_MS.max)) {
      if (!this.handler.isNeeded() || await this.serve(nodes.dial())) pause = REDIAL_PAUSE_MS.min;
      await sleep(pause * (0.5 + Math.random()), undefined, { ref: !this.isBackground });
    }
  }

  /** Runs one stream. Returns whether the next stream is likely to be welcomed. */
  private async serve(node: Node): Promise<boolean> {
    const reply = (message: FromBackend) => {
      if (this.stream !== stream) return;
      this.replies.push(message);
      this.schedule();
    };
    const stream: Stream = this.stream = new Stream(node, (messages) => {
      for (const message of messages) {
        if (message.call) this.dispatch({ number: message.call, message, reply }, messages.length === 1);
        else if (message.welcome) this.begin(node, message.welcome);
        else this.handler.notified(message);
      }
    }, () => this.welcome !== undefined && this.handler.isSlow());
    if (this.isBackground) stream.unref();
    stream.write([{ hello: this.handler.hello() }]);
    const reason = await stream.ended, wasWelcomed = this.welcome !== undefined;
    this.stream = this.node = this.welcome = undefined;
    this.replies = [];
    node.close();
    if (stream.mismatch) {
      this.isClosed = true;
      this.handler.mismatched(stream.mismatch);
      this.setReady();
      return false;
    }
    const isPromising = wasWelcomed || this.handler.rejected(reason);
    if (!isPromising && reason) {
      this.failure = `cannot connect to ${node.address}: ${reason}`;
      warn(`roomcast: ${this.failure}`);
    }
    this.handler.lost();
    return isPromising;
  }

  private begin(node: Node, welcome: Welcome__Output): void {
    [this.node, this.welcome, this.failure] = [node, welcome, undefined];
    this.handler.welcomed(welcome);
    this.setReady();
    this.schedule();
  }

  /** As in Socket.IO, the promises of one client's handler settle before another client's handler starts. */
  private dispatch(call: Call, isAlone: boolean): void {
    if (isAlone && !this.isScheduled && !this.queuedCalls) {
      this.handler.called(call);
      return;
    }
    this.queuedCalls++;
    setImmediate(() => {
      this.queuedCalls--;
      this.handler.called(call);
    });
  }

  /** Schedules a write. */
  schedule(): void {
    if (this.isScheduled) return;
    this.isScheduled = true;
    setImmediate(this.flush);
  }

  private readonly flush = (): void => {
    const messages = this.handler.collect().concat(this.replies);
    this.replies = [];
    this.isScheduled = false;
    if (messages.length) this.stream?.write(messages);
  };

  /** Moves on to the next node. */
  redial(): void {
    this.stream?.close("");
  }

  /** Ends the stream after its open calls. */
  async close(): Promise<void> {
    this.isClosed = true;
    if (this.welcome) {
      this.replies.push({ goodbye: {} });
      this.schedule();
      await within(GOODBYE_MS, this.running);
    }
    this.stream?.close("");
    // The timer keeps the process alive for a background link.
    await within(GOODBYE_MS, this.running);
  }
}

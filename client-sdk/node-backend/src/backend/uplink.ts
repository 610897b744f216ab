import { randomBytes } from "node:crypto";
import { setImmediate as nextTurn, setTimeout as sleep } from "node:timers/promises";
import { report, RoomcastError } from "../errors.js";
import { MISMATCH } from "../mismatch.js";
import type { NodesOptions } from "../nodes.js";
import type { FromBackend } from "../protocol/roomcast/v1/FromBackend.js";
import type { Limits__Output } from "../protocol/roomcast/v1/Limits.js";
import type { Report__Output } from "../protocol/roomcast/v1/Report.js";
import type { Target } from "../protocol/roomcast/v1/Target.js";
import { eventBytes, within } from "../sending.js";
import type { NamedEvent } from "../text.js";
import { Link, type Call } from "./link.js";
import { Namespaces } from "./namespaces.js";
import { Operations, PENDING_MAX } from "./operations.js";
import { Outgoing } from "./outgoing.js";
import { Routes } from "./routes.js";

export interface UplinkHandler {
  called: (call: Call) => void;
  reported: (report: Report__Output) => void;
  welcomed: () => void;
  abandoned: (admission: number) => void;
  routeDied: (route: number) => Promise<unknown>;
  beforeWrite: () => void;
}

/** The highest values of the nodes' settings. Until a node reports the actual ones, it rejects what exceeds them. */
const WIDEST: Limits__Output = { eventBytesMax: 4_000_000, roomsPerSocketMax: 100_000, roomNameBytesMax: 1024, resumeWindowMs: 0 };
/** The most concurrent calls. A slow middleware holds one. */
const WINDOW = 4096;
/** How long unfinished work on a background link keeps the process alive. */
const BACKGROUND_MS = 5000, POLL_MS = 20;
const VOLATILE = 1;

/** This process's connection to the cluster. */
export class Uplink {
  link: Link;
  limits = WIDEST;
  isClosed = false;
  /** Set after a node has turned out to be too old. Every operation then fails. */
  mismatch: string | undefined;
  readonly operations = new Operations(() => this.link);
  readonly outgoing = new Outgoing(() => this.link);
  readonly namespaces = new Namespaces(() => this.link, this.operations, (error) => { this.report(error); });
  readonly routes: Routes;
  private readonly name: string;
  private instance = "";
  private keys = 0;
  private keepingAlive: Promise<void> | undefined;

  constructor(private readonly options: NodesOptions & { name?: string | undefined }, private readonly handler: UplinkHandler) {
    this.name = options.name ?? "socket.io";
    this.routes = new Routes(handler.routeDied);
    this.link = this.connect();
  }

  private connect(isBackground = false): Link {
    let attempt = 0;
    this.instance = randomBytes(12).toString("base64url");
    return new Link(this.options, {
      isNeeded: () => !this.namespaces.isEmpty || this.operations.size > 0,
      isSlow: () => this.operations.repeatsLarge,
      hello: () => ({ ...this.namespaces.hello(), name: this.name, window: WINDOW, instance: this.instance, attempt: ++attempt }),
      rejected: (reason) => this.namespaces.dropForbidden(reason),
      welcomed: ({ limits }) => {
        this.limits = limits ?? WIDEST;
        this.namespaces.welcomed();
        this.routes.startTimers();
        this.handler.welcomed();
      },
      called: this.handler.called,
      notified: ({ result, reports, route, limits, abandoned }) => {
        if (result) this.operations.settle(result);
        else if (reports) reports.reports.forEach(this.handler.reported);
        else if (route) this.routes.update(route);
        else if (limits) this.limits = limits;
        // The admission itself may still wait for its turn.
        else if (abandoned) setImmediate(this.handler.abandoned, abandoned);
      },
      lost: () => {
        this.routes.suspend();
        this.operations.lost();
      },
      mismatched: (message) => {
        this.mismatch = message;
        this.report(new RoomcastError(MISMATCH, message));
        // No node will reach this process again, so its sockets end.
        this.routes.startTimers();
        this.link.schedule();
      },
      collect: () => this.collect(),
    }, isBackground);
  }

  private collect(): FromBackend[] {
    this.handler.beforeWrite();
    const messages = this.outgoing.collect();
    if (this.mismatch) this.operations.fail(() => true, MISMATCH, this.mismatch);
    if (this.isClosed && !this.link.welcome) this.operations.fail(() => true, "closed", "the server is closed");
    if (this.link.isBackground) this.keepAlive();
    if (!this.link.welcome) return [];
    this.operations.collect(messages);
    return messages;
  }

  private keepAlive(): void {
    if (!this.operations.size) return;
    this.keepingAlive ??= (async () => {
      const deadline = Date.now() + BACKGROUND_MS;
      while (this.operations.size && Date.now() < deadline) await sleep(POLL_MS);
      if (!this.operations.isDrained) {
        this.report(new RoomcastError("timeout", `the process can exit with ${String(this.operations.size)} unconfirmed operations; await flush() first`));
      }
      this.keepingAlive = undefined;
    })();
  }

  /** Whether a backend ID belongs to the stream of this process. */
  isOwn(backend: string): boolean {
    return this.link.welcome?.backendId === backend;
  }

  async ready(): Promise<void> {
    // An application may await this before it declares its first namespace.
    if (this.namespaces.isEmpty) await nextTurn();
    if (!this.namespaces.isEmpty) await Promise.race([this.registered(), this.namespaces.emptied]);
    if (this.mismatch) throw new RoomcastError(MISMATCH, this.mismatch);
    if (this.namespaces.failure) throw this.namespaces.failure;
  }

  private async registered(): Promise<void> {
    if (this.link.isBackground) await within(BACKGROUND_MS, this.link.ready);
    await this.link.ready;
    // A registration with a forbidden namespace is repeated without that namespace.
    for (let before; before !== this.namespaces.forbidden.size;) {
      before = this.namespaces.forbidden.size;
      await this.committed();
    }
  }

  /** Resolves after the emits, joins and leaves so far are committed, by default in all namespaces. */
  committed(namespace?: string): Promise<void> {
    return new Promise((resolve) => {
      if (namespace === undefined) this.operations.afterAllCommits(resolve);
      else this.operations.afterCommit(namespace, resolve);
    });
  }

  /** Returns a new idempotency key. */
  key(): string {
    return `${this.instance}-${String(++this.keys)}`;
  }

  readonly report = (error: RoomcastError): void => {
    report(this.options, error);
  };

  /** Checks whether an event can enter the log, and reports it otherwise. */
  accepts(namespace: string, event: NamedEvent, fail = this.report): boolean {
    const name = event.numericName ? event.name : JSON.stringify(event.name), { eventBytesMax } = this.limits;
    const bytes = Buffer.byteLength(name) + eventBytes(event) + (event.args ? 1 : 2);
    if (bytes > eventBytesMax) {
      fail(new RoomcastError("too_large", `it has ${String(bytes)} bytes, and event_bytes_max is ${String(eventBytesMax)}`, event.name));
    } else if (this.operations.isFull(namespace)) {
      fail(new RoomcastError("queue_full", `its namespace has used its share of ${String(PENDING_MAX)} waiting operations`, event.name));
    } else return true;
    return false;
  }

  /** Publishes an event that `accepts` has passed. */
  publish(namespace: string, target: Target, event: NamedEvent, isVolatile: boolean, fail = this.report): void {
    const { operations } = this, { numericName } = event;
    if (isVolatile) {
      if (!this.link.welcome) return;
      operations.afterCommit(namespace, () => { operations.post({ namespace, emit: { target, event, numericName, class: VOLATILE } }); });
      return;
    }
    operations.submit({ namespace, emit: { target, event, numericName, key: this.key() } }, "ordered", ({ error }) => {
      if (error) fail(new RoomcastError(error.code, error.message, event.name, error.retryAfterMs));
    });
  }

  close(): Promise<void> {
    this.isClosed = true;
    return this.leave();
  }

  /** Ends the stream. Unless the uplink is closed, operations wait for `reopen`. */
  async leave(): Promise<void> {
    await this.link.close();
    this.link.schedule();
  }

  reopen({ isBackground }: { isBackground: boolean }): void {
    [this.isClosed, this.mismatch] = [false, undefined];
    this.namespaces.reset();
    this.link = this.connect(isBackground);
    this.link.schedule();
  }
}

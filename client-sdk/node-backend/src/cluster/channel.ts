import { randomBytes } from "node:crypto";
import { EventEmitter } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";
import { naming, report, RoomcastError } from "../errors.js";
import { Follower } from "../follower.js";
import type { Outcome, Publish } from "../lane.js";
import { MISMATCH } from "../mismatch.js";
import { Nodes, warn, type NodesOptions } from "../nodes.js";
import { Outbox } from "../outbox.js";
import type { Followed__Output } from "../protocol/roomcast/v1/Followed.js";
import { eventBytes } from "../sending.js";
import { WaitReporter } from "../waits.js";
import { Backlog, type BacklogOptions } from "./backlog.js";
import { decode, Decoder, toJob } from "./codec.js";
import { eventName, PULSES_ROOM, type ChannelRecord, type Entry } from "./records.js";

/** Receives a sent record at its position in the log, or nothing if the record was rejected or lost in a gap. */
export type Echo = (entry?: Entry) => void;

interface Events {
  /** A heartbeat from before this server started, with its time. */
  pastPulse: [ChannelRecord, number];
  /** Every record, in log order. `echoed` is true if the record was also passed to its `Echo`. */
  entry: [entry: Entry, echoed: boolean];
  gap: [];
  /** The channel has closed, because a node is too old. */
  mismatch: [];
}

const PAST_PULSES = 500;
const REJECTED_PAUSE_MS = 1000;

/** One server's connection to the log, shared by all its namespaces. */
export class Channel extends EventEmitter<Events> {
  readonly uid = randomBytes(8).toString("hex");
  readonly nodes: Nodes;
  readonly backlog: Backlog;
  /** Resolves when no record that is published from then on can be missed. */
  readonly ready: Promise<void>;
  /** The offset up to which records were applied. */
  position = "";
  /** The time of the last record, by the cluster's clock. */
  time = 0;
  closed = false;
  private readonly outbox: Outbox;
  private readonly decoder = new Decoder();
  private follower: Follower | undefined;
  /** Records wait here until their echo cannot be missed. */
  private early: Publish[] | undefined = [];
  private readonly echoes = new Map<number, Echo>();
  private marks = 0;
  private nextSync: Promise<boolean> | undefined;

  constructor(private readonly options: NodesOptions & BacklogOptions, readonly namespace: string) {
    super();
    this.setMaxListeners(0);
    this.nodes = new Nodes(options);
    this.outbox = new Outbox(options);
    this.backlog = new Backlog(options, () => this.outbox.isStalled(namespace));
    this.ready = this.start();
  }

  /** Whether every record that was sent has come back. */
  get idle(): boolean {
    return !this.echoes.size;
  }

  /** Publishes a record and reports a failure. Returns false, and never calls `echo`, if the record cannot be serialised or queued. */
  send(record: ChannelRecord, echo?: Echo, rooms?: string[]): boolean {
    const mark = ++this.marks, name = eventName(record);
    // Only events are limited, because a lost logout or kick would leave a session alive.
    if (name !== undefined && !this.backlog.admit(record.nsp, { event: name })) return false;
    const done = (outcome: Outcome) => {
      if (typeof outcome === "string") {
        this.follower?.expect(outcome);
        return;
      }
      this.checkMismatch();
      if (!this.closed || name !== undefined) this.report(naming(outcome, name));
      this.settle(mark);
    };
    try {
      const job = toJob(this.namespace, { ...record, server: this.uid, mark }, done, rooms);
      // Sessions are read as the last event of a room, so they cannot travel in parts.
      if (record.saved) job.replace = undefined;
      (this.early ?? this.outbox).push(job);
      const release = this.backlog.add(record.nsp, eventBytes(job.publish.event));
      this.echoes.set(mark, (entry) => {
        release();
        echo?.(entry);
      });
    } catch (error) {
      const what = name === undefined ? "`socket.data`, a handshake or an acknowledgement" : "its arguments";
      this.report(new RoomcastError("invalid", `${what} cannot be serialised: ${String(error)}`, name));
      return false;
    }
    return true;
  }

  /** Waits until everything that is committed now was applied here. Returns false if that failed. */
  sync(): Promise<boolean> {
    return this.nextSync ??= new Promise((resolve) => setImmediate(() => {
      this.nextSync = undefined;
      this.send({ nsp: "" }, (entry) => { resolve(entry !== undefined); });
    }));
  }

  /** The oldest or the newest retained record of a room. */
  async read(room: string, which: "oldest" | "newest"): Promise<Entry | undefined> {
    const range = which === "oldest" ? { limit: 1 } : { last: 1 };
    const page = await this.outbox.caller.history({ namespace: this.namespace, room, ...range }, this.position);
    const logged = page instanceof RoomcastError ? undefined : page.events[0], record = new Decoder().add(logged?.event);
    return logged && record && { record, offset: logged.offset, at: logged.at, rooms: [room] };
  }

  report(error: RoomcastError): void {
    report(this.options, error);
  }

  close(): void {
    this.closed = true;
    this.follower?.close();
    this.outbox.stop();
    for (const mark of [...this.echoes.keys()]) this.settle(mark);
  }

  private checkMismatch(): void {
    const { stopped } = this.outbox.caller;
    if (stopped?.code === MISMATCH) this.giveUp(stopped.message);
  }

  /** Closes the channel, because a node is too old. */
  readonly giveUp = (message: string): void => {
    if (this.closed) return;
    this.report(new RoomcastError(MISMATCH, message));
    this.outbox.stop({ code: MISMATCH, message });
    this.close();
    this.emit("mismatch");
  };

  private async start(): Promise<void> {
    const wait = { namespace: this.namespace, since: performance.now(), reason: "the adapter has not read its channel yet, so clients wait" };
    new WaitReporter(() => this.early ? [wait] : [], () => this.outbox.caller.failure).watch();
    for (;;) {
      const page = await this.outbox.caller.history({ namespace: this.namespace, room: PULSES_ROOM, last: PAST_PULSES });
      this.checkMismatch();
      if (this.closed) break;
      if (page instanceof RoomcastError) {
        warn(`${page.message} (the adapter cannot read its channel, so clients wait)`);
        await sleep(REJECTED_PAUSE_MS);
        continue;
      }
      for (const { event, at } of page.events) this.emit("pastPulse", decode(event) ?? { nsp: "" }, at);
      this.position = page.offset;
      this.follower = new Follower(this.nodes, this.namespace, page.offset, (item, gap) => { this.receive(item, gap); }, this.giveUp);
      break;
    }
    for (const job of this.early ?? []) this.outbox.push(job);
    this.early = undefined;
  }

  private receive({ offset, event }: Followed__Output, gap: boolean): void {
    try {
      if (gap) {
        const lost = [...this.echoes.keys()];
        this.emit("gap");
        for (const mark of lost) this.settle(mark);
      }
      this.time = event?.at ?? this.time;
      const record = this.decoder.add(event?.event);
      if (!event || !record) return;
      const entry = { record, offset, at: event.at, rooms: event.rooms };
      this.emit("entry", entry, record.server === this.uid && this.settle(record.mark ?? 0, entry));
    } catch (error) {
      // An application's listener has thrown. That is an uncaught exception, but it must not break the stream.
      process.nextTick(() => { throw error; });
    } finally {
      this.position = offset;
    }
  }

  private settle(mark: number, entry?: Entry): boolean {
    const echo = this.echoes.get(mark), wasPending = this.echoes.delete(mark);
    echo?.(entry);
    return wasPending;
  }
}

import type { ClientReadableStream, ServiceError } from "@grpc/grpc-js";
import { warn, type Node, type Nodes } from "./nodes.js";
import type { Followed__Output } from "./protocol/roomcast/v1/Followed.js";
import { describeFailure, retryAfterOf, retryPause } from "./sending.js";

const REDIAL_PAUSE_MS = 200;
/** The watchdog counts ticks, so that a blocked event loop does not look like a hung node. */
const TICK_MS = 500;
/** A node sends a progress mark every 3 s. */
const SILENT_TICKS_MAX = 9;
/** How long a node may make no progress towards an offset that is known to be committed. */
const LAGGING_TICKS_MAX = 4;

export function isOffset(text: unknown): text is string {
  return typeof text === "string" && /^[0-9a-z]{1,13}\.(0|[1-9a-z][0-9a-z]{0,9})\.(0|[1-9a-z][0-9a-z]{0,2})$/.test(text);
}

/** Whether `offset` is at or after the position of `other`. */
export function reaches(offset: string, other: string): boolean {
  const [a, b] = [offset, other].map((text) => text.split(".").slice(1).map((part) => parseInt(part, 36)));
  const [index = 0, operation = 0] = a ?? [], [otherIndex = 0, otherOperation = 0] = b ?? [];
  return index > otherIndex || (index === otherIndex && operation >= otherOperation);
}

/** Whether both offsets belong to one log. A restore starts another log, whose positions can be lower. */
export function sameLog(offset: string, other: string): boolean {
  return offset.split(".", 1)[0] === other.split(".", 1)[0];
}

/** Reads the events of a namespace once and in log order, and fails over between nodes. */
export class Follower {
  private node: Node | undefined;
  private stream: ClientReadableStream<Followed__Output> | undefined;
  private redial: NodeJS.Timeout | undefined;
  private readonly watchdog = setInterval(() => { this.check(); }, TICK_MS);
  private silentTicks = 0;
  private laggingTicks = 0;
  private committed: string | undefined;

  constructor(
    private readonly nodes: Nodes,
    private readonly namespace: string,
    /** The offset after which reading continues. */
    private after: string,
    /** `gap` is true if events before this item have expired, or may have been discarded by a restore. */
    private readonly onItem: (item: Followed__Output, gap: boolean) => void,
    /** Called after the follower has stopped at a node that is too old. */
    private readonly onMismatch: (message: string) => void,
  ) {
    this.dial();
  }

  /** Notes that an offset is committed. This exposes a node that responds but is cut off from its peers. */
  expect(offset: string): void {
    this.committed = offset;
  }

  close(): void {
    clearInterval(this.watchdog);
    clearTimeout(this.redial);
    this.hangUp();
  }

  private dial(): void {
    const node = this.node = this.nodes.dial();
    const stream = this.stream = node.api.Follow({ namespace: this.namespace, all: true, after: this.after, events: true }, node.metadata);
    stream.on("data", (item: Followed__Output) => {
      if (this.stream !== stream || this.stopsAt(node)) return;
      const gap = Boolean(item.gap) || !sameLog(item.offset, this.after);
      this.silentTicks = 0;
      if (item.offset !== this.after) this.laggingTicks = 0;
      this.after = item.offset;
      this.onItem(item, gap);
    });
    let retryAfterMs = 0;
    stream.on("error", (error: ServiceError) => {
      retryAfterMs = retryAfterOf(error);
      if (this.stream === stream && !this.stopsAt(node)) warn(`roomcast: reading from ${node.address} failed with ${describeFailure(error)} and is retried`);
    });
    stream.on("close", () => {
      if (this.stream === stream) this.failOver(retryAfterMs);
    });
  }

  private stopsAt({ mismatch }: Node): boolean {
    if (!mismatch) return false;
    this.close();
    this.onMismatch(mismatch);
    return true;
  }

  private check(): void {
    if (!this.stream) return;
    const { after, committed = after } = this;
    if (!sameLog(after, committed) || !reaches(after, committed)) this.laggingTicks++;
    if (++this.silentTicks > SILENT_TICKS_MAX || this.laggingTicks > LAGGING_TICKS_MAX) this.failOver();
  }

  private failOver(retryAfterMs = 0): void {
    this.hangUp();
    this.silentTicks = this.laggingTicks = 0;
    this.committed = undefined;
    this.redial = setTimeout(() => { this.dial(); }, retryPause(REDIAL_PAUSE_MS, retryAfterMs));
  }

  private hangUp(): void {
    const { stream, node } = this;
    this.stream = this.node = undefined;
    stream?.cancel();
    node?.close();
  }
}

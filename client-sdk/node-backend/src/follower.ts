import { status, type ClientReadableStream, type ServiceError } from "@grpc/grpc-js";
import { warn, type Node, type Nodes } from "./nodes.js";
import type { Followed__Output } from "./protocol/roomcast/v1/Followed.js";

const REDIAL_PAUSE_MS = 200;

/** Is `offset` at or behind the place of `other`? */
export function reaches(offset: string, other: string): boolean {
  const [a, b] = [offset, other].map((text) => text.split(".").slice(1).map((part) => parseInt(part, 36)));
  const [index = 0, operation = 0] = a ?? [], [otherIndex = 0, otherOperation = 0] = b ?? [];
  return index > otherIndex || (index === otherIndex && operation >= otherOperation);
}

/** Do both offsets belong to one log? A restore starts another log, whose positions can be lower. */
export function sameLog(offset: string, other: string): boolean {
  return offset.split(".", 1)[0] === other.split(".", 1)[0];
}

/** Reads the events of a namespace in the log's order, each once, over all nodes that come and go. */
export class Follower {
  /** Resolves when nothing that is published from then on can be missed. */
  readonly ready: Promise<void>;
  private node: Node | undefined;
  private stream: ClientReadableStream<Followed__Output> | undefined;
  private timer: NodeJS.Timeout | undefined;
  private closed = false;
  private there: () => void = () => undefined;

  constructor(
    private readonly nodes: Nodes,
    private readonly namespace: string,
    /** The offset behind which it goes on; empty: from now on. */
    private after: string,
    private readonly heard: (event: Followed__Output) => void,
    /** Something that came before is not kept any more. */
    private readonly missed: () => void,
  ) {
    this.ready = new Promise((resolve) => { this.there = resolve; });
    this.dial();
  }

  private dial(): void {
    const node = this.node = this.nodes.dial();
    const request = { namespace: this.namespace, after: this.after, events: true };
    const stream = this.stream = node.api.Follow(request, node.metadata);
    stream.on("data", (followed: Followed__Output) => {
      if (this.closed) return;
      if (followed.gap) this.missed();
      if (followed.event) this.heard(followed);
      this.after = followed.offset;
      this.there();
    });
    stream.on("error", (wrong: ServiceError) => {
      if (this.closed) return;
      if (wrong.code !== status.INVALID_ARGUMENT) {
        warn(`roomcast: ${node.address}: ${wrong.message}`);
        return;
      }
      this.close(); // A client has made its offset up.
      this.missed();
    });
    stream.on("close", () => {
      node.close();
      if (!this.closed) this.timer = setTimeout(() => { this.dial(); }, REDIAL_PAUSE_MS);
    });
  }

  close(): void {
    this.closed = true;
    clearTimeout(this.timer);
    this.stream?.cancel();
    this.node?.close();
  }
}

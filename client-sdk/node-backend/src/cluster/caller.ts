import { setTimeout as sleep } from "node:timers/promises";
import { connectivityState, status, type CallOptions, type requestCallback, type ServiceError } from "@grpc/grpc-js";
import { RoomcastError } from "../errors.js";
import { reaches, sameLog } from "../follower.js";
import { Nodes, warn, type Node, type NodesOptions } from "../nodes.js";
import type { HistoryRequest } from "../protocol/roomcast/v1/HistoryRequest.js";
import type { HistoryResponse__Output } from "../protocol/roomcast/v1/HistoryResponse.js";
import { retryAfterOf, retryPause } from "../sending.js";

export type Call<Response> = (node: Node, options: CallOptions, done: requestCallback<Response>) => void;

const RETRY_PAUSE_MS = 200;
/** The deadline starts short to leave a hung node, and doubles after each timeout to allow for a slow network. */
const DEADLINE_MS = 3000, DEADLINE_MS_MAX = 24_000;
/** No keepalive detects a node that hangs before its connection is established. */
const CONNECTING_MS_MAX = 12_000;
const TEMPORARY = new Set([
  status.UNAVAILABLE, status.RESOURCE_EXHAUSTED, status.DEADLINE_EXCEEDED, status.UNKNOWN, status.CANCELLED, status.INTERNAL,
]);

/** Makes API calls, and retries temporary failures on the next node. */
export class Caller {
  private readonly nodes: Nodes;
  private node: Node | undefined;
  private stopped = false;
  private readonly retried = new Set<unknown>();

  constructor(options: NodesOptions) {
    this.nodes = new Nodes(options);
  }

  /** Whether a call in progress has failed at least once. */
  get retrying(): boolean {
    return this.retried.size > 0;
  }

  /** Returns the first response that `accept` agrees to, or a permanent failure. `retryAfter` reads the retry time of any other response. */
  async call<Response>(
    call: Call<Response>, accept: (response: Response) => boolean = () => true, retryAfter?: (response: Response) => number,
  ): Promise<Response | RoomcastError> {
    for (let ms = DEADLINE_MS; !this.stopped;) {
      const node = this.node ??= this.nodes.dial();
      const [error, response] = await new Promise<[ServiceError | null, Response | undefined]>((resolve) => {
        call(node, { deadline: Date.now() + ms }, (failure, value) => { resolve([failure, value]); });
      });
      this.retried.delete(call);
      if (response && accept(response)) return response;
      if (error) {
        const code = String(error.metadata.get("roomcast-code")[0] ?? "rejected");
        const isMalformed = code === "too_large" || /serialization failure|larger than max/.test(error.details);
        if (isMalformed || !TEMPORARY.has(error.code)) return new RoomcastError(code, error.details);
        if (error.code === status.DEADLINE_EXCEEDED) {
          const isConnecting = node.api.getChannel().getConnectivityState(false) === connectivityState.CONNECTING;
          ms = Math.min(2 * ms, isConnecting ? CONNECTING_MS_MAX : DEADLINE_MS_MAX);
        }
        if (this.node === node) warn(`roomcast: a call to ${node.address} failed with ${status[error.code]} and is retried`);
      }
      if (this.node === node) this.disconnect();
      this.retried.add(call);
      const pause = retryPause(RETRY_PAUSE_MS, response ? retryAfter?.(response) : retryAfterOf(error));
      await this.wait(pause);
    }
    this.retried.delete(call);
    return new RoomcastError("closed", "the server was closed before a node confirmed the operation");
  }

  /** Sleeps in steps, so that a long pause does not delay a stop. */
  private async wait(ms: number): Promise<void> {
    for (let left = ms; left > 0 && !this.stopped; left -= RETRY_PAUSE_MS) await sleep(Math.min(left, RETRY_PAUSE_MS));
  }

  /** Reads a room's history from a node that has reached the offset `fresh`. */
  history(request: HistoryRequest, fresh = ""): Promise<HistoryResponse__Output | RoomcastError> {
    return this.call<HistoryResponse__Output>(
      ({ api, metadata }, options, done) => api.History(request, metadata, options, done),
      ({ offset, more }) => more || !sameLog(offset, fresh) || reaches(offset, fresh),
    );
  }

  /** Closes the connection. The next call opens a new one. */
  disconnect(): void {
    this.node?.close();
    this.node = undefined;
  }

  /** Makes all current and future calls fail. */
  stop(): void {
    this.stopped = true;
    this.disconnect();
  }
}

/** Adds the name of the event that a failure concerns. */
export function naming(error: RoomcastError, event: string | undefined): RoomcastError {
  return new RoomcastError(error.code, error.message.replace(/^roomcast: /, ""), event);
}

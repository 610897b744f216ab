import { setTimeout as sleep } from "node:timers/promises";
import { connectivityState, status, type CallOptions, type requestCallback, type ServiceError } from "@grpc/grpc-js";
import { RoomcastError } from "./errors.js";
import { reaches, sameLog } from "./follower.js";
import { MISMATCH } from "./mismatch.js";
import { Nodes, warn, type Node, type NodesOptions } from "./nodes.js";
import type { HistoryRequest } from "./protocol/roomcast/v1/HistoryRequest.js";
import type { HistoryResponse__Output } from "./protocol/roomcast/v1/HistoryResponse.js";
import { describeFailure, mayBeApplied, RETRY_PAUSE_MS, retryAfterOf, retryPause, type Rejection } from "./sending.js";

export type Call<Response> = (node: Node, options: CallOptions, done: requestCallback<Response>) => void;

type Reply<Response> = { response: Response; rejection?: never } | { response?: never; rejection: Rejection & { isTemporary: boolean } };

/**
 * The deadline starts short to leave a hung node, and doubles after each timeout to allow for a slow network. A call starts with
 * twice the time of the previous one. Otherwise, timeouts would use up a slow link, and a backlog would never shrink.
 */
const DEADLINE_MS = 3000, DEADLINE_MS_MAX = 24_000;
/** A connection that is not yet established carries no data, so a slow network does not explain its delay. */
const CONNECTING_MS_MAX = 12_000;
const TEMPORARY = new Set([
  status.UNAVAILABLE, status.RESOURCE_EXHAUSTED, status.DEADLINE_EXCEEDED, status.UNKNOWN, status.CANCELLED, status.INTERNAL,
]);

const CLOSED: Rejection = { code: "closed", message: "the server was closed before a node confirmed the operation" };

/** Makes API calls, and moves to the next node if one fails. */
export class Caller {
  /** Why every further call fails. */
  stopped: Rejection | undefined;
  /** Why the last attempt has not reached a node. */
  failure: string | undefined;
  private readonly nodes: Nodes;
  private deadlineMs = DEADLINE_MS;
  private node: Node | undefined;
  private readonly retried = new Set<unknown>();

  constructor(options: NodesOptions) {
    this.nodes = new Nodes(options);
  }

  /** Whether a call in progress has failed at least once. */
  get retrying(): boolean {
    return this.retried.size > 0;
  }

  /** Repeats a call until a node responds to it or rejects it. `failed` runs after each attempt that is repeated. */
  async request<Response>(call: Call<Response>, failed?: () => void): Promise<Reply<Response>> {
    for (let ms = this.deadlineMs; !this.stopped;) {
      const node = this.node ??= this.nodes.dial(), sentAt = performance.now();
      const [error, response] = await new Promise<[ServiceError | null, Response | undefined]>((resolve) => {
        call(node, { deadline: Date.now() + ms }, (failure, value) => { resolve([failure, value]); });
      });
      this.retried.delete(call);
      const previous = this.failure;
      this.failure = undefined;
      if (!error) this.deadlineMs = Math.min(Math.max(2 * (performance.now() - sentAt), DEADLINE_MS), DEADLINE_MS_MAX);
      if (node.mismatch) {
        warn(`roomcast: ${node.mismatch}`);
        this.stop({ code: MISMATCH, message: node.mismatch });
        if (error && mayBeApplied(error)) return { rejection: { code: "unknown_outcome", message: node.mismatch, isTemporary: false } };
        if (error) break;
      }
      // The outcome of a call that an outdated node has applied must not look like a failure.
      if (!error) return { response: response as Response };
      const [stated, reason] = ["roomcast-code", "roomcast-reason"].map((name) => error.metadata.get(name)[0]?.toString());
      const code = stated ?? (/larger than max|HTTP status code 413/.test(error.details) ? "too_large" : undefined);
      const isMalformed = code === "too_large" || error.details.includes("serialization failure");
      const isTemporary = !isMalformed && TEMPORARY.has(error.code), retryAfterMs = retryAfterOf(error);
      const wasConnecting = error.code === status.DEADLINE_EXCEEDED
        && node.api.getChannel().getConnectivityState(false) === connectivityState.CONNECTING;
      const isCurrent = this.node === node;
      // Every node would reject an operation in a full namespace.
      if (isTemporary && reason !== "memory_full" && isCurrent) this.disconnect();
      if (code !== undefined || !isTemporary) return { rejection: { code: code ?? "rejected", message: error.details, reason, retryAfterMs, isTemporary } };
      if (error.code === status.DEADLINE_EXCEEDED) ms = Math.min(2 * ms, wasConnecting ? CONNECTING_MS_MAX : DEADLINE_MS_MAX);
      // A call that shares a failed connection does not learn its cause.
      const known = error.details.includes("Last error: null") ? previous : undefined;
      this.failure = known ?? `a call to ${node.address} failed with ${describeFailure(error)}`;
      if (isCurrent) warn(`roomcast: ${this.failure} and is retried`);
      this.retried.add(call);
      failed?.();
      await this.wait(retryPause(RETRY_PAUSE_MS, retryAfterMs));
    }
    this.retried.delete(call);
    return { rejection: { ...this.stopped ?? CLOSED, isTemporary: false } };
  }

  /** Sleeps in steps, so that a long pause does not delay a stop. */
  private async wait(ms: number): Promise<void> {
    for (let left = ms; left > 0 && !this.stopped; left -= RETRY_PAUSE_MS) await sleep(Math.min(left, RETRY_PAUSE_MS));
  }

  /** Reads a room's history from a node that has reached the offset `fresh`. */
  async history(request: HistoryRequest, fresh = ""): Promise<HistoryResponse__Output | RoomcastError> {
    const call: Call<HistoryResponse__Output> = ({ api, metadata }, options, done) => api.History(request, metadata, options, done);
    for (;;) {
      const { response, rejection } = await this.request(call);
      if (this.stopped?.code === MISMATCH) return new RoomcastError(MISMATCH, this.stopped.message);
      if (response && (response.more || !sameLog(response.offset, fresh) || reaches(response.offset, fresh))) return response;
      if (rejection && !rejection.isTemporary) return new RoomcastError(rejection.code, rejection.message);
      if (response) this.disconnect();
      this.retried.add(call);
      await this.wait(retryPause(RETRY_PAUSE_MS, rejection?.retryAfterMs));
    }
  }

  /** Closes the connection. The next call opens a new one. */
  disconnect(): void {
    this.node?.close();
    this.node = undefined;
  }

  /** Makes all current and future calls fail. */
  stop(reason = CLOSED): void {
    this.stopped ??= reason;
    this.disconnect();
  }
}

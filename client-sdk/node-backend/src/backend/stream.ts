import { connect, type ClientHttp2Session, type ClientHttp2Stream, type IncomingHttpHeaders } from "node:http2";
import { unescape } from "node:querystring";
import { describeMismatch, VERSION_HEADER } from "../mismatch.js";
import type { Node } from "../nodes.js";
import type { FromBackend } from "../protocol/roomcast/v1/FromBackend.js";
import type { ToBackend__Output } from "../protocol/roomcast/v1/ToBackend.js";
import { decode, encodeAll, HEADER_BYTES } from "./codec.js";

const PING_MS = 500;
/** A node that sends nothing for this many ping intervals counts as dead. A stall of this process counts as one. */
const SILENT_PINGS_MAX = { connected: 7, connecting: 20, slow: 40 };
const WINDOW_BYTES = 4 * 1024 * 1024;
/** Node.js counts unsent data against this limit, in megabytes. */
const SESSION_MEMORY_MAX = 4096;
const CLOSED = "the connection was closed (expected: an API address, with https:// if the node uses TLS)";

/**
 * One `Backend.Serve` call. It uses `node:http2` directly, because @grpc/grpc-js writes each message separately and
 * needs more CPU time per message than Socket.IO does.
 */
export class Stream {
  /** Resolves with the reason after the stream has ended. The reason is empty for a normal end. */
  readonly ended: Promise<string>;
  /** Set if the stream has ended because the node is too old. None of its messages was passed on. */
  mismatch: string | undefined;
  private readonly session: ClientHttp2Session;
  private readonly call: ClientHttp2Stream;
  private readonly pinging: NodeJS.Timeout;
  private chunks: Buffer[] = [];
  private missingBytes = 0;
  private silentPings = 0;
  private reason: string | undefined;
  /** What the response's headers say against the version. It counts only if a node has sent them, and not a proxy. */
  private objection: string | undefined;

  /** `isSlow` says whether a ping may have to wait for a large message on a slow link. */
  constructor(
    { address, url, access: { authorization, ca } }: Node,
    private readonly received: (messages: ToBackend__Output[]) => void,
    private readonly isSlow: () => boolean,
  ) {
    const options = { ca, autoSelectFamily: true, maxSessionMemory: SESSION_MEMORY_MAX, settings: { initialWindowSize: WINDOW_BYTES } };
    const session = this.session = connect(url, options, () => {
      this.silentPings = 0;
      if (!session.destroyed) session.setLocalWindowSize(WINDOW_BYTES);
    });
    this.call = session.request({
      ":method": "POST", ":path": "/roomcast.v1.Backend/Serve", "content-type": "application/grpc", "te": "trailers",
      ...(authorization && { authorization }),
    });
    const fail = ({ message }: Error) => { this.close(`${message} (expected: the API address of a running node)`); };
    const readStatus = (headers: IncomingHttpHeaders) => {
      if (headers["roomcast-code"] !== undefined) this.mismatch = this.objection;
      if (headers["grpc-status"] !== undefined) this.reason ??= unescape(String(headers["grpc-message"] ?? ""));
      else if (headers["content-type"] !== "application/grpc") fail(new Error(`the response is not gRPC, and has the status ${String(headers[":status"])}`));
    };
    session.on("error", fail);
    this.call.on("response", (headers) => { this.objection = describeMismatch(address, headers[VERSION_HEADER]?.toString()); });
    this.call.on("error", fail).on("response", readStatus).on("trailers", readStatus);
    this.call.on("data", (chunk: Buffer) => { this.read(chunk); }).on("end", () => { this.close(CLOSED); });
    this.pinging = setInterval(() => { this.ping(); }, PING_MS);
    this.ended = new Promise((resolve) => this.call.on("close", () => {
      clearInterval(this.pinging);
      this.close(CLOSED);
      resolve(this.reason ?? "");
    }));
  }

  /** Whether earlier messages still wait to be sent. */
  get isCongested(): boolean {
    return this.call.writableNeedDrain;
  }

  /** Sends messages in one write. */
  write(messages: readonly FromBackend[]): void {
    if (this.call.writable) this.call.write(encodeAll(messages));
  }

  /** Lets the process exit while the stream is open. */
  unref(): void {
    this.session.unref();
    this.pinging.unref();
  }

  close(reason: string): void {
    this.reason ??= reason;
    this.session.destroy();
  }

  private ping(): void {
    const state = this.session.connecting ? "connecting" : this.isSlow() ? "slow" : "connected";
    if (++this.silentPings > SILENT_PINGS_MAX[state]) this.close("the node does not respond");
    else if (this.silentPings === 2 && !this.session.destroyed) this.session.ping((error) => { if (!error) this.silentPings = 0; });
  }

  private read(chunk: Buffer): void {
    if (this.objection) {
      if (this.reason === undefined) this.mismatch = this.objection;
      this.close("");
      return;
    }
    this.silentPings = 0;
    this.missingBytes -= chunk.length;
    this.chunks.push(chunk);
    if (this.missingBytes > 0) return;
    const bytes = this.chunks.length > 1 ? Buffer.concat(this.chunks) : chunk, messages = [];
    let at = 0;
    for (;;) {
      const start = at + HEADER_BYTES, end = start > bytes.length ? start : start + bytes.readUInt32BE(at + 1);
      this.missingBytes = end - bytes.length;
      if (this.missingBytes > 0) break;
      messages.push(decode(bytes.subarray(start, end)));
      at = end;
    }
    this.chunks = at < bytes.length ? [bytes.subarray(at)] : [];
    this.received(messages);
  }
}

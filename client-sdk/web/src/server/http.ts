// Calls the HTTP API (docs/reference/http.md), and changes the node after a failure.

import { checkCount, RoomcastError } from "../errors.js";
import { TIMEOUT_MS } from "../request.js";
import { backoff } from "../scope.js";
import { describeMismatch } from "../version.js";
import type { Failure as FailedReply } from "../wire.js";
import { Failure, fromStatus, toFailure } from "./failure.js";
import { Outage } from "./outage.js";
import type { ServerOptions } from "./types.js";
import { toText } from "./values.js";

/** A node that takes longer is probably cut off. A healthy one responds to a write during an election within this time. */
export const ATTEMPT_MS = 8000;
/** An attempt gets this long even at the deadline. Aborting it at once would turn a certain rejection into an unknown outcome. */
const ATTEMPT_MS_MIN = 250;
/** Some frameworks cache the responses of `fetch`. Workers with a compatibility date before 2024-11-11 reject the option. */
const uncached = () => ("cache" in Request.prototype ? ({ cache: "no-store" } as const) : {});

/** A failure that a node has reported, and not a proxy. */
class Rejection extends Failure {}

export type Query = Record<string, string | number | boolean | readonly string[] | undefined>;

/** A request with a body is a `POST`. */
export interface Request {
  route: string;
  query?: Query;
  body?: string;
}

export const sleep = (ms: number, signal?: AbortSignal): Promise<void> =>
  new Promise((resolve) => {
    const end = () => {
      clearTimeout(timer);
      signal?.removeEventListener("abort", end);
      resolve();
    };
    const timer = setTimeout(end, signal?.aborted ? 0 : ms);
    signal?.addEventListener("abort", end);
  });

function parseUrl(text: string): string {
  const url = URL.canParse(text) ? new URL(text) : undefined;
  if (url && /^https?:$/.test(url.protocol) && !url.username && !url.password) return url.origin + url.pathname.replace(/\/$/, "");
  throw new RoomcastError("invalid", "url is not valid; expected: addresses of the API port without credentials, such as http://127.0.0.1:4001");
}

function toSearch(query: Query = {}): string {
  const pairs = Object.entries(query).flatMap(([name, value]) => [value ?? []].flat().map((item) => [name, String(item)]));
  return pairs.length ? `?${new URLSearchParams(pairs).toString()}` : "";
}

export class Http {
  readonly timeout: number;
  /** The time that an attempt gets even at the deadline. */
  readonly attemptMsMin: number;
  /** The application's replacement for the global function. */
  readonly fetch: ServerOptions["fetch"];
  readonly #urls: string[];
  readonly #headers: Record<string, string>;
  /** Counts the changes of node. Workers allow no random numbers before the first request. */
  #turn?: number;
  /** Set after a node has turned out to be too old. Nothing is sent after that. */
  #mismatch?: Failure;

  constructor({ url, token: given, timeout = TIMEOUT_MS, fetch }: ServerOptions) {
    checkCount("timeout", timeout, 1);
    this.timeout = timeout;
    this.attemptMsMin = Math.min(ATTEMPT_MS_MIN, timeout);
    this.#urls = [url].flat().flatMap((item) => String(item).split(",")).map(parseUrl);
    if (!this.#urls.length) throw new RoomcastError("invalid", "url must have at least one address");
    const token = toText(given ?? "").trim();
    // The error of `fetch` would quote the token.
    if (token && !/^[!-~]+$/.test(token)) throw new RoomcastError("invalid", "token is not valid; expected: one token, without its name and scopes");
    this.#headers = { "content-type": "application/json", ...(token && { authorization: `Bearer ${token}` }) };
    this.fetch = fetch;
  }

  /** Returns the time to wait after this many failures in a row. Each node is tried once without a pause. */
  pause(failures: number, { wire }: Failure): number {
    const rounds = Math.floor(failures / this.#urls.length);
    return failures % this.#urls.length ? 0 : Math.max(wire.retry_after_ms ?? 0, backoff(rounds - 1, 100, 2000));
  }

  /** Returns a record for the attempts of a new call. */
  watchOutage(): Outage {
    return new Outage(new Set(this.#urls).size);
  }

  /** Makes one attempt, and passes a successful response to `read`. It throws a `Failure`. */
  async attempt<Value>({ route, query, body }: Request, signal: AbortSignal, read: (response: Response, url: string) => Promise<Value>): Promise<Value> {
    if (this.#mismatch) throw this.#mismatch;
    const turn = (this.#turn ??= Math.floor(Math.random() * this.#urls.length));
    const url = this.#urls[turn % this.#urls.length] as string;
    const init = { method: body ? "POST" : "GET", headers: this.#headers, body, signal, redirect: "manual", ...uncached() } as const;
    let response: Response | undefined;
    try {
      response = await (this.fetch ?? fetch)(`${url}/v1/${route}${toSearch(query)}`, init);
      if (!response.ok) await readJson(response, url);
      const value = await read(response, url);
      const mismatch = this.#checkVersion(response, url);
      if (mismatch && !body) throw mismatch;
      // The node has applied the write, so it must not look like a failure.
      if (mismatch) console.error(mismatch.toError());
      return value;
    } catch (cause) {
      const failure = cause instanceof Failure ? cause : toFailure(cause, url, !response && !signal.aborted);
      const mismatch = response && failure instanceof Rejection && this.#checkVersion(response, url);
      if (mismatch && !failure.isUncertain && failure.wire.code !== "internal") throw mismatch;
      if (failure.isTemporary) this.leave(turn);
      throw failure;
    }
  }

  /** Takes a response that certainly comes from a node. Returns the failure if that node is too old. */
  #checkVersion({ headers }: Response, url: string): Failure | undefined {
    const problem = describeMismatch(url, headers.get("roomcast-version"));
    const message = `${problem} Then restart this process. A proxy must pass the response header roomcast-version on.`;
    return problem ? (this.#mismatch ??= new Failure({ code: "version_mismatch", message })) : undefined;
  }

  /** Makes one attempt at a route that responds with JSON. */
  async attemptJson<Reply>(request: Request, ms = ATTEMPT_MS): Promise<Reply> {
    const controller = new AbortController();
    const timer = setTimeout(() => controller.abort(new Error(`no response within ${Math.round(ms)} ms`)), ms);
    try {
      return await this.attempt(request, controller.signal, readJson<Reply>);
    } finally {
      clearTimeout(timer);
    }
  }

  /** Moves to the next node, unless a simultaneous request has already left this one. */
  leave(turn = this.#turn ?? 0): void {
    if (this.#turn === turn) this.#turn++;
  }

  /** Repeats a request after temporary failures, until the timeout or a lasting outage. The request must be safe to repeat. */
  async call<Reply>(request: Request): Promise<Reply> {
    const deadline = performance.now() + this.timeout;
    const outage = this.watchOutage();
    let mayBeApplied = false;
    for (let failures = 1; ; failures++) {
      try {
        const left = Math.max(deadline - performance.now(), this.attemptMsMin);
        return await this.attemptJson<Reply>(request, Math.min(ATTEMPT_MS, left));
      } catch (error) {
        const failure = error as Failure;
        const pause = this.pause(failures, failure);
        mayBeApplied ||= !!request.body && failure.isUncertain;
        outage.record(failure);
        if (!failure.isTemporary || outage.isLasting || performance.now() + pause >= deadline) throw failure.toError(mayBeApplied);
        await sleep(pause);
      }
    }
  }
}

/** Returns the body of a successful response. A proxy, or another kind of server, can respond with anything. */
export async function readJson<Reply>(response: Response, url: string): Promise<Reply> {
  const { status } = response;
  const text = await response.text();
  let body: FailedReply | null | undefined;
  try {
    body = JSON.parse(text) as typeof body;
  } catch {
    // The status decides.
  }
  if (response.ok && body?.ok) return body as Reply;
  if (body?.ok === false && body.error?.code) throw new Rejection(body.error);
  throw fromStatus(status, url);
}

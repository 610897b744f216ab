import type { Connection } from "./connection.js";
import { hasCode, RoomcastError } from "./errors.js";
import type { Link } from "./link.js";
import { backoff, Scope } from "./scope.js";
import type { ClientOptions } from "./types.js";
import { type Failure, isTemporary, isUncertain, type Snapshot, snapshot, type WireError } from "./wire.js";

export const TIMEOUT_MS = 30_000;

export interface RequestOptions<Reply> {
  /** Each attempt waits for this condition. `Connection.wake` checks it again. */
  when?: () => boolean;
  /** Runs directly before each attempt is sent. */
  sending?: () => void;
  /** Gets the error of each attempt. Returns true if the attempt was not applied, and only has to wait for `when` again. */
  failed?: (error: WireError) => unknown;
  /** Gets the acknowledgement before any later event arrives. Code that awaits the request runs too late for that. */
  acknowledged?: (reply: Reply) => void;
  /** Gets each response, even if the request has ended meanwhile. */
  responded?: (reply: Reply & Failure) => void;
  /** Marks a request that must not be applied twice, and says whether it can be repeated after an unknown outcome. */
  canRepeat?: (sessionId: string | undefined) => boolean;
  /** Returns other arguments for the attempts after a lost link. */
  afterLoss?: () => unknown[];
  /** Whether the application's backend handles the request. */
  isCustom?: boolean;
}

export const toError = ({ code, message }: WireError): RoomcastError => new RoomcastError(code, message);

/** Runs an action in a scope that ends after the client's `timeout`. */
export async function withTimeout<Value>(options: ClientOptions, parent: Scope | undefined, action: (scope: Scope) => Promise<Value>): Promise<Value> {
  const { timeout = TIMEOUT_MS } = options;
  const scope = new Scope(parent);
  scope.deadline = performance.now() + timeout;
  scope.after(timeout, () => scope.end(new RoomcastError("unavailable", `the request did not succeed within ${timeout} ms`)));
  try {
    return await action(scope);
  } finally {
    scope.end();
  }
}

/**
 * The time that a write needs before its deadline. A backlog would otherwise fill the link with writes whose outcome stays unknown.
 * The second round trip covers jitter. The upper bound keeps one delayed response from failing a backlog that could still succeed.
 */
const reserveMs = ({ roundTripMs }: Link, { timeout = TIMEOUT_MS }: ClientOptions) => Math.min(2 * roundTripMs, timeout / 4);

/**
 * Sends a request, and repeats it after lost connections and temporary errors until its scope ends.
 * `data` has the arguments, or returns a copy of them for each attempt.
 */
export async function request<Reply>(
  connection: Connection,
  scope: Scope,
  name: string,
  data: unknown[] | (() => Snapshot),
  options: RequestOptions<Reply> = {},
): Promise<Reply> {
  const { when = () => true, sending, failed, acknowledged, responded, canRepeat, afterLoss, isCustom } = options;
  let source = Array.isArray(data) ? snapshot(data) : data;
  /** The attempts that may have been applied, and the session of the first one. */
  let uncertain = 0;
  let sessionId: string | undefined;
  let failure: RoomcastError | undefined;
  const isOverIn = (ms: number) => performance.now() + ms > scope.deadline;
  const isFinal = () => uncertain && canRepeat?.(sessionId) === false;
  try {
    for (let attempt = 0; ; ) {
      await connection.until(scope, () => connection.link && when());
      scope.check();
      const { link } = connection;
      if (!link || !when()) continue;
      if (!uncertain) sessionId = connection.session?.id;
      if (failure && isFinal()) throw failure;
      const [args, bytes] = Array.isArray(source) ? source : source();
      link.checkSize(bytes + name.length);
      if (canRepeat && isOverIn(reserveMs(link, connection.options))) throw new RoomcastError("unavailable", "the request has waited too long to be sent");
      uncertain++;
      sending?.();
      const [error, reply] = await scope.wait<[Failure["error"], Reply?]>((resolve, wait) => {
        wait.onEnd(link.scope.onEnd(({ message }) => resolve([{ code: "unknown_outcome", message }])));
        const receive = (reply: unknown) => {
          const { ok, error } = (reply ?? {}) as Failure;
          responded?.((reply ?? {}) as Reply & Failure);
          if (ok && !wait.reason) acknowledged?.(reply as Reply);
          resolve([ok === false && error?.code ? error : undefined, reply as Reply]);
        };
        link.send(name, args, receive, !isCustom);
      });
      connection.log?.(`${/^(join|leave|history|presence)$/.test(name) && !isCustom ? `${name} ${String(args[0])}` : name}: ${error?.code ?? "ok"}`);
      if (!error) return reply as Reply;
      if (failed?.(error) === true) {
        uncertain--;
        continue;
      }
      failure = toError(error);
      if (!isUncertain(error)) {
        uncertain--;
        if (!isTemporary(error)) throw failure;
        // `overloaded` can name a limit that only the application can resolve.
        if (!attempt && hasCode(failure, "overloaded")) connection.report(failure);
      }
      const pauseMs = error.retry_after_ms ?? 0;
      if (isFinal() || isOverIn(pauseMs)) throw failure;
      if (!link.scope.reason) await scope.sleep(Math.max(pauseMs * (1 + Math.random() / 2), backoff(attempt++, 100)));
      else if (afterLoss) source = snapshot(afterLoss());
    }
  } catch (cause) {
    if (canRepeat && uncertain) throw new RoomcastError("unknown_outcome", `the server may have applied "${name}"`, cause);
    // The server's reason says more than the timeout.
    throw hasCode(cause, "unavailable") && failure && !uncertain ? failure : cause;
  }
}

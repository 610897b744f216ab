import { callbackFailed, hasCode, type Report, RoomcastError } from "./errors.js";
import { backoff, type Scope } from "./scope.js";
import type { ClientOptions, TokenRequest } from "./types.js";

const CALLBACK_TIMEOUT_MS = 15_000;
/** After this many retries, a revoked token is final, and an expired one is reported. */
const STALE_RETRIES_MAX = 2;

/** A JWT with its unverified claims. */
export interface Token {
  text: string;
  sub?: string | number;
  exp: number;
  room_grant?: unknown;
}

/** Throws for any other text, such as the error page of a proxy, which can be empty. */
function parse(text: string): Token {
  const payload = /^(?:Bearer +)?[\w-]+\.([\w-]+)\.[\w-]+$/i.exec(text)?.[1];
  if (!payload) throw new Error("the result is not a JWT");
  return { ...(JSON.parse(atob(payload.replaceAll("-", "+").replaceAll("_", "/"))) as Token), text };
}

/** Whether two tokens differ at most in the claims that every new token changes. */
export function haveSameClaims(first: Token | undefined, second: Token | undefined): boolean {
  const lasting = (token?: Token) => JSON.stringify({ ...token, text: 0, exp: 0, iat: 0, nbf: 0, jti: 0 });
  return lasting(first) === lasting(second);
}

export type Wanted = Omit<TokenRequest, "signal">;

/** Calls `getToken` once. Reports a failure, and then returns `null`. */
export async function tryToken({ getToken }: ClientOptions, scope: Scope, report: Report, wanted?: Wanted): Promise<Token | undefined | null> {
  const controller = new AbortController();
  try {
    return await scope.wait(async (resolve, call) => {
      call.after(CALLBACK_TIMEOUT_MS, () => call.end(new RoomcastError("callback_failed", "getToken timed out")));
      try {
        const text = (await getToken?.({ ...wanted, signal: controller.signal }))?.trim();
        resolve(text === undefined ? text : parse(text));
      } catch (cause) {
        call.end(callbackFailed("getToken", cause));
      }
    });
  } catch (error) {
    controller.abort();
    scope.check();
    report(error as RoomcastError);
    return null;
  }
}

/** Calls `getToken` until it returns a token or nothing. */
export async function fetchToken(options: ClientOptions, scope: Scope, report: Report, wanted?: Wanted): Promise<Token | undefined> {
  for (let attempt = 0; ; attempt++) {
    const token = await tryToken(options, scope, report, wanted);
    if (token !== null) return token;
    await scope.sleep(backoff(attempt));
  }
}

/**
 * Repeats an action whose new token was rejected as stale. A token can expire in a frozen tab or in a login library's cache,
 * and a revocation also covers the tokens that are issued later in the same second.
 */
export async function retryStale<Value>(scope: Scope, report: Report, action: (isRetry: boolean) => Promise<Value>): Promise<Value> {
  for (let attempt = 0; ; attempt++) {
    try {
      return await action(attempt > 0);
    } catch (error) {
      const isExpired = hasCode(error, "token_expired");
      if (!isExpired && (attempt >= STALE_RETRIES_MAX || !hasCode(error, "token_revoked"))) throw error;
      if (attempt === STALE_RETRIES_MAX) report(error as RoomcastError);
      await scope.sleep(Math.max(backoff(attempt), 1000));
    }
  }
}

// @ts-check
// Sends API requests to the node that served this page, with the user's token if there is one.

import { known } from "./words.js";

const KEPT_AS = "roomcast-token";
// After this timeout, a hung node counts as unreachable.
const ANSWER_MS = 8000;
const [UNKNOWN, FORBIDDEN] = [401, 403];
// A node or a proxy reports with these statuses that a request may have been applied.
const UNCERTAIN = [502, 504];

/** @typedef {Record<string, string | number | boolean | null | undefined>} Query */

export class Refusal extends Error {
  /**
   * @param {number} status 0 if there was no response
   * @param {string} message a human-readable explanation
   */
  constructor(status, message) {
    super(message);
    this.status = status;
  }

  get silent() {
    return this.status === 0;
  }

  get uncertain() {
    return this.silent || UNCERTAIN.includes(this.status);
  }

  get denied() {
    return this.status === UNKNOWN || this.status === FORBIDDEN;
  }
}

/** Emits `denied`, with the Refusal as its detail. */
export const access = new EventTarget();

/**
 * Denied requests by path; `opened` lists the paths that succeeded. A denied path is not retried,
 * and after a 401 no new path is tried, because nodes count denials and raise alerts.
 *
 * @type {Map<string, Refusal>}
 */
const shut = new Map();
/** @type {Set<string>} */
const opened = new Set();
const EVERYWHERE = "*";

export const token = () => sessionStorage.getItem(KEPT_AS);

/**
 * Reloads the page with another token. No stream, request or data of the previous one remains.
 * @param {string | null} text the token, or null to forget it
 */
export function setToken(text) {
  if (text) sessionStorage.setItem(KEPT_AS, text);
  else sessionStorage.removeItem(KEPT_AS);
  // The page stays visible until the node responds to the reload.
  document.body.replaceChildren();
  location.reload();
}

/**
 * @param {string} path
 * @param {Query} query null and undefined values are omitted
 */
export function address(path, query) {
  const given = Object.entries(query).filter(([, value]) => known(value));
  const parameters = new URLSearchParams(given.map(([name, value]) => [name, String(value)]));
  return given.length > 0 ? `${path}?${parameters}` : path;
}

/**
 * Parses a response. If the browser has `JSON.rawJSON`, the numbers in users' `args` and `data` keep
 * all their digits when they are printed.
 * @param {string} text
 * @returns {any}
 */
export function parse(text) {
  const json = /** @type {any} */ (JSON);
  const parsed = json.parse(text);
  if (!json.rawJSON || !/"(args|data)":/.test(text)) return parsed;
  /** @type {(key: string, value: unknown, context: { source: string }) => unknown} */
  const keep = (_, value, { source }) => (typeof value === "number" ? json.rawJSON(source) : value);
  /** @type {(to: any, from: any) => void} */
  const copy = (to, from) => {
    for (const key of Object.keys(to)) {
      if (key === "args" || key === "data") to[key] = from[key];
      else if (to[key] instanceof Object) copy(to[key], from[key]);
    }
  };
  copy(parsed, json.parse(text, keep));
  return parsed;
}

/** @param {Response} response */
async function refusal(response) {
  const said = await response.json().catch(() => null);
  return new Refusal(response.status, said?.error?.message ?? `HTTP status ${response.status}`);
}

/**
 * @param {string} url
 * @param {RequestInit} request
 * @returns {Promise<Response>} throws a Refusal unless the response is successful
 */
async function send(url, request) {
  const used = token();
  const headers = new Headers(request.headers);
  if (used) headers.set("authorization", `Bearer ${used}`);
  /** @type {Response} */
  let response;
  try {
    response = await fetch(url, { ...request, headers, cache: "no-store" });
  } catch {
    throw new Refusal(0, "no response");
  }
  if (response.ok) return response;
  const why = await refusal(response);
  if (why.denied) access.dispatchEvent(new CustomEvent("denied", { detail: why }));
  throw why;
}

/**
 * @param {string} path
 * @param {Query} [query]
 * @returns {Promise<any>}
 */
export async function read(path, query = {}) {
  const before = shut.get(path) ?? (opened.has(path) ? null : shut.get(EVERYWHERE));
  if (before) throw before;
  try {
    const response = await send(address(path, query), { signal: AbortSignal.timeout(ANSWER_MS) });
    const answer = parse(await response.text());
    opened.add(path);
    return answer;
  } catch (error) {
    const why = error instanceof Refusal ? error : new Refusal(0, "incomplete response");
    if (why.denied) {
      shut.set(path, why);
      if (why.status === UNKNOWN) shut.set(EVERYWHERE, why);
    }
    throw why;
  }
}

/**
 * @param {string} path
 * @param {object} body
 * @param {Query} [query]
 * @returns {Promise<any>}
 */
export async function act(path, body, query = {}) {
  const headers = { "content-type": "application/json" };
  const request = { method: "POST", headers, body: JSON.stringify(body) };
  return (await send(address(path, query), request)).json();
}

/**
 * @param {string} path
 * @param {Query} query
 * @param {AbortSignal} signal aborts the stream
 * @returns {Promise<ReadableStream<Uint8Array>>}
 */
export async function stream(path, query, signal) {
  const { body } = await send(address(path, query), { signal });
  if (!body) throw new Refusal(0, "no response");
  return body;
}

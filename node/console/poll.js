// @ts-check
// Polls the API with one request at a time, and pauses while the page is hidden.

import { Refusal } from "./api.js";
import { note, patch } from "./dom.js";

// A slow response means a busy node. Pause for REST times the response time, but at most
// REST_MOST times the usual interval.
const [REST, REST_MOST] = [4, 3];
// The longest delay that a browser timer supports.
const FOREVER_MS = 2 ** 31 - 1;

const waking = new EventTarget();
let wakes = 0;

/** Refreshes all polls immediately, after a change. */
export function wake() {
  wakes += 1;
  waking.dispatchEvent(new Event("wake"));
}

document.addEventListener("visibilitychange", wake);

/**
 * @param {number} ms
 * @param {AbortSignal} signal
 * @returns {Promise<void>} resolves after `ms`, or earlier when woken or aborted
 */
export function rest(ms, signal) {
  return new Promise((done) => {
    const end = () => {
      clearTimeout(timer);
      waking.removeEventListener("wake", end);
      signal.removeEventListener("abort", end);
      done();
    };
    const timer = setTimeout(end, ms);
    waking.addEventListener("wake", end);
    signal.addEventListener("abort", end);
  });
}

/**
 * @param {number} everyMs
 * @param {() => Promise<void>} task displays its own failures
 * @param {AbortSignal} signal stops polling
 */
export async function poll(everyMs, task, signal) {
  while (!signal.aborted) {
    const [began, before] = [performance.now(), wakes];
    // Keep polling after an error, because the next response may be valid.
    if (!document.hidden) await task().catch(reportError);
    const took = performance.now() - began;
    if (signal.aborted) return;
    if (wakes !== before) continue;
    const pause = Math.min(everyMs * REST_MOST, Math.max(everyMs, took * REST));
    await rest(document.hidden ? FOREVER_MS : pause, signal);
  }
}

/**
 * Keeps a part of the page up to date. After an error, shows the message above the last result.
 *
 * @template T
 * @param {Element} place
 * @param {number} everyMs
 * @param {() => Promise<T>} read
 * @param {(answer: T) => import("./dom.js").Child[]} show
 * @param {AbortSignal} signal stops polling
 */
export function keep(place, everyMs, read, show, signal) {
  /** @type {{answer: T} | null} */
  let last = null;
  const task = async () => {
    /** @type {Refusal | null} */
    let failure = null;
    try {
      last = { answer: await read() };
    } catch (error) {
      if (!(error instanceof Refusal)) throw error;
      failure = error;
    }
    if (signal.aborted) return;
    // An unreachable node is already reported at the top of the page.
    const why = failure && !failure.silent && note("bad", failure.message);
    patch(place, [why, ...(last ? show(last.answer) : [])]);
  };
  return poll(everyMs, task, signal);
}

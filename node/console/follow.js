// @ts-check
// Streams a room: its recent history, then every new event exactly once.

import { Refusal, parse, read, stream } from "./api.js";
import { rest } from "./poll.js";

const RETRY_MS = 2000;
// A node sends a keep-alive every 15 seconds. A stream that is silent for this long is dead.
const SILENCE_MS = 40000;

/** @typedef {import("./answers.js").Logged} Logged */
/** @typedef {import("./answers.js").Lifecycle} Lifecycle */

/**
 * @typedef {object} Follower
 * @property {(events: Logged[]) => void} begun receives the recent history, before any other call
 * @property {(event: Logged) => void} event
 * @property {(record: Lifecycle) => void} lifecycle
 * @property {() => void} gap some events are no longer retained
 * @property {(why: string | null) => void} broken the stream's error, or null while it works
 */

/**
 * Parses server-sent events. `retry` fields and comments are not interpreted.
 *
 * @param {ReadableStream<Uint8Array>} body
 * @returns {AsyncGenerator<{id?: string, event?: string, data?: string}>}
 */
async function* parsed(body) {
  const reader = body.getReader();
  const decoder = new TextDecoder();
  let left = "";
  for (;;) {
    const gone = setTimeout(() => reader.cancel(), SILENCE_MS);
    const { value, done } = await reader.read().finally(() => clearTimeout(gone));
    if (done) return;
    const blocks = (left + decoder.decode(value, { stream: true })).split("\n\n");
    left = blocks.pop() ?? "";
    for (const block of blocks) {
      const fields = block.split("\n").map((line) => line.split(/: ?(.*)/s).slice(0, 2));
      yield Object.fromEntries(fields);
    }
  }
}

/**
 * @param {string} namespace
 * @param {string} room
 * @param {number} last the number of past events to load
 * @param {Follower} follower
 * @param {AbortSignal} signal stops following
 */
export async function follow(namespace, room, last, follower, signal) {
  /** @type {string | null} */
  let after = null;
  while (!signal.aborted) {
    try {
      if (after === null) {
        const history = await read("/v1/history", { namespace, room, last });
        if (signal.aborted) return;
        follower.begun(history.events);
        after = history.offset;
      }
      const body = await stream("/v1/follow", { namespace, room, after }, signal);
      for await (const { id, event, data } of parsed(body)) {
        if (signal.aborted) return;
        follower.broken(null);
        if (event === "event") follower.event(parse(data ?? ""));
        if (event === "lifecycle") follower.lifecycle(parse(data ?? ""));
        if (event === "gap") follower.gap();
        after = id ?? after;
      }
      follower.broken("the node ended the stream");
    } catch (error) {
      if (signal.aborted) return;
      follower.broken(error instanceof Refusal ? error.message : "the connection was lost");
    }
    await rest(RETRY_MS, signal);
  }
}

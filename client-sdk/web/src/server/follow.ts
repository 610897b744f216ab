// Reads the event stream of some rooms, and resumes it at any node.

import { createParser, type EventSourceMessage } from "eventsource-parser";
import { RoomcastError } from "../errors.js";
import { ignore } from "../scope.js";
import type { RoomEvent } from "../types.js";
import { decode, toDeletions, type WireEvent } from "./events.js";
import { Failure } from "./failure.js";
import { ATTEMPT_MS, type Http, type Query, readJson, sleep } from "./http.js";
import type { FollowOptions } from "./types.js";

/** A node sends a comment after 15 quiet seconds. */
const SILENCE_MS = 20_000;

async function openStream(response: Response, url: string): Promise<ReadableStream<Uint8Array>> {
  if (response.body && response.headers.get("content-type")?.startsWith("text/event-stream")) return response.body;
  return readJson(response, url);
}

/** Yields the messages of one connection. Unless `signal` is aborted, it ends with a `Failure`. */
async function* connect(http: Http, query: Query, signal: AbortSignal | undefined): AsyncGenerator<EventSourceMessage, void> {
  const controller = new AbortController();
  const abort = () => controller.abort();
  /** The time that the consumer takes does not count. */
  const within = <Value>(ms: number, promise: Promise<Value>) => {
    const timer = setTimeout(abort, ms);
    return promise.finally(() => clearTimeout(timer));
  };
  const messages: EventSourceMessage[] = [];
  const parser = createParser({ onEvent: (message) => messages.push(message) });
  const decoder = new TextDecoder();
  signal?.addEventListener("abort", abort);
  try {
    const reader = (await within(ATTEMPT_MS, http.attempt({ route: "follow", query }, controller.signal, openStream))).getReader();
    for (let read; (read = await within(SILENCE_MS, reader.read()).catch(ignore)) && !read.done; ) {
      parser.feed(decoder.decode(read.value, { stream: true }));
      yield* messages.splice(0);
    }
    http.leave();
    throw new Failure({ code: "unavailable", message: "the event stream has ended: its node is unavailable or has too many consumers" });
  } finally {
    signal?.removeEventListener("abort", abort);
    abort();
  }
}

export async function* follow(http: Http, namespace: string, rooms: string[], options: FollowOptions): AsyncGenerator<RoomEvent, void> {
  const { signal, onDelete, onGap, onError } = options;
  let { after } = options;
  for (let failures = 0; !signal?.aborted; ) {
    try {
      for await (const { event, data, id } of connect(http, { namespace, room: rooms, after, events: true, lifecycle: false }, signal)) {
        if (signal?.aborted) return;
        failures = 0;
        const entry = event === "event" ? (JSON.parse(data) as WireEvent) : undefined;
        const deletions = entry && toDeletions(entry, rooms);
        if (deletions) for (const deletion of deletions) await onDelete?.(deletion);
        else if (entry) yield decode(entry, rooms);
        else if (event === "gap" && onGap) await onGap({ rooms: [...rooms] });
        else if (event === "gap") throw new RoomcastError("gap", "events are missing, because they are no longer retained");
        after = id ?? after;
      }
    } catch (error) {
      if (!(error instanceof Failure)) throw error;
      if (signal?.aborted) return;
      if (!error.isTemporary) throw error.toError();
      await onError?.(error.toError());
      await sleep(http.pause(++failures, error), signal);
    }
  }
}

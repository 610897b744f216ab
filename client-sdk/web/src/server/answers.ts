// Records the answers of the Vercel AI SDK, so that any server can resume them.
//
// ./recording.ts describes and writes the events.
// A node serves its history even without a majority. Only a write, the probe, shows that the cluster could have stored an answer.

import { checkCount, checkText, guard, hasCode, type Report, RoomcastError } from "../errors.js";
import { ignore } from "../scope.js";
import { checkRoomNames, compare, isAfter } from "../wire.js";
import { type Channel, channelOf, type ServerClient } from "./client.js";
import { sleep } from "./http.js";
import { HEARTBEATS, type Limits, type Part, PART_EVERY_MS, Recorder, roomsOf } from "./recording.js";
import type { AnswerOptions, AnswersOptions, ErrorChunk, Recording } from "./types.js";

/** Cloudflare's free plan allows an invocation 50 requests. The others are for the model and the database. */
const REQUESTS_MAX = 40;
/** Cloudflare ends an invocation 30 seconds after its response has closed. The last parts need the remaining time. */
const WORKER_AFTER_CLOSE_MS = 25_000;
/** A recording needs requests for its start, for some parts and for its end. */
const REQUESTS_MIN = 10;
/** Longer than a publish takes while a node is cut off. */
const SILENCE_MS = 30_000;
/** A reader waits for at least this many heartbeats, because its clock can differ from the cluster's. */
const HEARTBEATS_AWAITED_MIN = 2;
/** The newest events of the index that are searched for the latest answer. Earlier answers can end after it has begun. */
const LOOKBACK_EVENTS = 8;
/** A reader waits this long for an answer's first event while the cluster works. A producer retries after at most two seconds. */
const START_WAIT_MS = 3000;
/** With this pause between its searches, a waiting reader makes at most 28 requests. */
const SEARCH_EVERY_MS = 500;
/** No chat has this room, so probes cannot bury an index. */
const PROBE_ROOM = "answer-probes";

type Store = ServerClient<{ start: AnswerOptions; part: Part; probe: AnswerOptions }>;

const errorChunk = (code: string, message: string): ErrorChunk => ({ type: "error", errorText: `answer_${code}: ${message}` });

/** Returns the time from which a producer counts as silent after a part. */
const dueAt = (at: number, { pauseMs = 0 }: Pick<Part, "pauseMs">) => at + pauseMs;

function checkIds(chatId: string, answerId: string | undefined): void {
  checkText("chatId", chatId);
  checkRoomNames(chatId);
  if (answerId !== undefined) checkText("answerId", answerId);
}

/** An answer to a tool's result has the ID of the message that it continues. A resuming page would replace that message. */
function withMessageId(chunk: unknown, messageId: string | undefined): unknown {
  return messageId && (chunk as { type?: unknown } | null)?.type === "start" ? { ...(chunk as object), messageId } : chunk;
}

function readLimits({ batches }: Channel, options: AnswersOptions): Limits {
  const isWorker = globalThis.navigator?.userAgent === "Cloudflare-Workers";
  // The limits behind another `fetch` are unknown, and the application's own requests would fail with the recording.
  const { silenceMs = SILENCE_MS, requestsMax = isWorker || batches.http.fetch ? REQUESTS_MAX : Infinity, afterCloseMs = isWorker ? WORKER_AFTER_CLOSE_MS : Infinity } = options;
  checkCount("silenceMs", silenceMs, HEARTBEATS * PART_EVERY_MS);
  if (requestsMax !== Infinity) checkCount("requestsMax", requestsMax, REQUESTS_MIN);
  if (afterCloseMs !== Infinity) checkCount("afterCloseMs", afterCloseMs, 0);
  return { silenceMs, requestsMax, afterCloseMs };
}

/** Makes the AI SDK's answers resumable. Give it a namespace that the policy does not list, so that no client can read them. */
export class Answers {
  readonly #store: Store;
  readonly #limits: Limits;
  readonly #report: Report;

  // eslint-disable-next-line @typescript-eslint/no-explicit-any -- The application's own events do not matter here.
  constructor(client: ServerClient<any, any>, options: AnswersOptions = {}) {
    const { onError = console.error } = options;
    this.#store = client as Store;
    this.#limits = readLimits(channelOf(client), options);
    this.#report = (error) => void guard("onError", () => onError(error), console.error);
  }

  /** Records a chat's next answer. The returned stream never waits for Roomcast, and a failed recording does not affect it. */
  record<Chunk>(chatId: string, chunks: ReadableStream<Chunk>, { answerId }: AnswerOptions = {}): Recording<Chunk> {
    checkIds(chatId, answerId);
    const reader = chunks.getReader();
    let response: ReadableStreamDefaultController<Chunk> | undefined;
    const recorder = new Recorder(channelOf(this.#store), this.#limits);
    const stream = new ReadableStream<Chunk>({
      start: (controller) => (response = controller),
      cancel() {
        response = undefined;
        recorder.detach();
      },
    });
    const reading = (async () => {
      try {
        for (let read; !(read = await reader.read()).done; ) {
          response?.enqueue(read.value);
          recorder.add(read.value);
        }
        response?.close();
      } catch (error) {
        response?.error(error);
        // The error may not be fit for users.
        recorder.add(errorChunk("failed", "the answer has ended with an error"));
      }
      recorder.end();
    })();
    const writing = recorder.run(chatId, answerId).catch((cause: unknown) => {
      this.#report(cause instanceof RoomcastError ? cause : new RoomcastError("invalid", "a chunk cannot be written as JSON", cause));
    });
    return { stream, done: Promise.all([reading, writing]).then(ignore) };
  }

  /**
   * Returns a chat's unfinished answer from its beginning, or `null` if there is none. With `answerId`, it returns only that
   * answer, even if it has ended, as a message with that ID, and waits about three seconds for that answer's first event.
   * If the cluster cannot be read, or cannot confirm that the answer is missing, the stream has an error chunk.
   */
  async resume<Chunk = never>(chatId: string, { answerId }: AnswerOptions = {}): Promise<ReadableStream<Chunk | ErrorChunk> | null> {
    checkIds(chatId, answerId);
    const cancelled = new AbortController();
    const chunks = await this.#open(roomsOf(chatId), answerId, cancelled.signal).catch((error: unknown) => this.#fail(error));
    if (!chunks) return null;
    return new ReadableStream({
      async pull(controller) {
        const { done, value } = await chunks.next();
        if (cancelled.signal.aborted) return;
        if (done) controller.close();
        else controller.enqueue(withMessageId(value, answerId) as Chunk);
      },
      async cancel() {
        cancelled.abort();
        await chunks.return();
      },
    });
  }

  async #open(rooms: [string, string], answerId: string | undefined, cancelled: AbortSignal) {
    let { answer } = await this.#find(rooms, answerId);
    if (answerId) answer ??= await this.#awaitStart(rooms, answerId);
    return answer ? this.#read(rooms[0], answer.start, dueAt(answer.at, answer), cancelled) : null;
  }

  /** Searches one node's history. `through` is the offset up to which that node has the index. */
  async #find([room, index]: [string, string], answerId: string | undefined) {
    // A long answer can outlast its first event, and only its parts then name it.
    const pages = await Promise.all([this.#store.history(index, { last: LOOKBACK_EVENTS }), this.#store.history(room, { last: 1 })]);
    const events = pages.flatMap((page) => page.events).filter(({ data }) => !answerId || data.answerId === answerId);
    const known = events.map((event) => ({ at: event.at, ...(event.name === "part" ? event.data : { start: event.id, isLast: false, pauseMs: 0 }) }));
    const latest = known.sort((a, b) => compare(a.start, b.start)).at(-1);
    const isOver = !answerId && known.some(({ start, isLast }) => start === latest?.start && isLast);
    return { answer: isOver ? undefined : latest, through: pages[0].next };
  }

  /** Waits for an answer's first event. The answer is missing only if the cluster has stored a probe before and after the wait. */
  async #awaitStart(rooms: [string, string], answerId: string) {
    const probe = async () => (await this.#store.publish(PROBE_ROOM, "probe", {}, { key: null })).id;
    await probe();
    for (const deadline = performance.now() + START_WAIT_MS; performance.now() < deadline; await sleep(SEARCH_EVERY_MS)) {
      const { answer } = await this.#find(rooms, answerId);
      if (answer) return answer;
    }
    const probed = await probe();
    for (const deadline = performance.now() + START_WAIT_MS; performance.now() < deadline; await sleep(SEARCH_EVERY_MS)) {
      const { answer, through } = await this.#find(rooms, answerId);
      if (answer || !isAfter(probed, through)) return answer;
    }
    throw new RoomcastError("unavailable", `the node's history lags by more than ${START_WAIT_MS} ms, so the answer may be missing from it`);
  }

  async *#read(room: string, start: string, aliveAt: number, cancelled: AbortSignal): AsyncGenerator<unknown, void> {
    let rest = "";
    let expected = 0;
    try {
      for await (const { number, text, isLast, isCut } of this.#parts(room, start, aliveAt, cancelled)) {
        if (number < expected) continue;
        if (number > expected++) throw new RoomcastError("gap", "a part is missing");
        const lines = (rest + text).split("\n");
        rest = lines.pop() as string;
        for (const line of lines) yield JSON.parse(line);
        if (isCut) yield errorChunk("limit", "the answer has exceeded the requests or the time of the server that was writing it");
        if (isLast) return;
      }
      yield errorChunk("abandoned", "the server that was writing the answer has stopped, for example at its time limit");
    } catch (error) {
      yield* this.#fail(error);
    }
  }

  *#fail(error: unknown): Generator<ErrorChunk, void> {
    const isExpired = hasCode(error, "gap");
    if (!isExpired) this.#report(error as RoomcastError);
    yield isExpired ? errorChunk("expired", "a part of the answer is no longer retained") : errorChunk("unavailable", "the answer cannot be read");
  }

  /** Returns how long to wait for a producer whose next part was due at this time. */
  #patienceMs(aliveAt: number): number {
    const { silenceMs } = this.#limits;
    return Math.max(silenceMs - (Date.now() - aliveAt), (silenceMs / HEARTBEATS) * HEARTBEATS_AWAITED_MIN);
  }

  /** Yields the parts of one answer, until its producer is silent. */
  async *#parts(room: string, start: string, aliveAt: number, cancelled: AbortSignal): AsyncGenerator<Part, void> {
    for (let after = start; !cancelled.aborted; ) {
      const silent = new AbortController();
      const stop = () => silent.abort();
      let timer = setTimeout(stop, this.#patienceMs(aliveAt));
      cancelled.addEventListener("abort", stop);
      try {
        for await (const event of this.#store.follow(room, { after, signal: silent.signal })) {
          after = event.id;
          if (event.name !== "part" || event.data.start !== start) continue;
          clearTimeout(timer);
          aliveAt = Math.max(aliveAt, dueAt(event.at, event.data));
          yield event.data;
          timer = setTimeout(stop, this.#patienceMs(aliveAt));
        }
      } finally {
        clearTimeout(timer);
        cancelled.removeEventListener("abort", stop);
      }
      if (cancelled.aborted) return;
      // The silence may be that of the stream's node.
      const { events, complete } = await this.#store.history(room, { after });
      if (complete && !events.some((event) => event.name === "part" && event.data.start === start)) return;
      // The producer is alive, and the next stream may need the whole time to find a working node.
      aliveAt = Date.now();
    }
  }
}

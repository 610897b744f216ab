import type { Connection } from "./connection.js";
import { callbackFailed, checkCount, guard, type RoomcastError } from "./errors.js";
import { readBackward, readForward } from "./history.js";
import { Membership, type Memberships } from "./membership.js";
import { StoredPosition } from "./position.js";
import { withTimeout } from "./request.js";
import { backoff, ignore, Scope } from "./scope.js";
import type { Page, SubscribeOptions } from "./types.js";
import { compare, type Entry, isOffset, isSameEpoch } from "./wire.js";

/** Further events are read from the history after the handler has caught up. */
const QUEUE_EVENTS_MAX = 1024;

/** Stands in the queue for the events up to an offset, which must be read from the history. */
interface Backlog {
  through: string;
  isOverflow?: boolean;
}

/**
 * The events of one subscription, each once and in order.
 *
 * The acknowledgement of a join divides them: later events arrive live, and earlier ones come from `history`.
 * The replay of `join` cannot serve here, because it omits the events that the session has received for another subscription.
 */
export class Feed {
  readonly scope: Scope;
  readonly ready: Promise<void>;
  /** `loadOlder` returns the events before this offset. */
  oldest?: string;
  hasOlder = true;
  readonly #connection: Connection;
  readonly #membership: Membership;
  readonly #options: SubscribeOptions;
  readonly #rooms: string[];
  readonly #queue: (Entry | Backlog)[] = [];
  /** The rooms of a gap that the application has not handled yet. */
  readonly #gaps = new Set<string>();
  /** All events up to this offset are handled. */
  #handled?: string;
  #stored?: StoredPosition;
  #isDraining = false;
  #isReading = false;
  #paging: Promise<unknown>;
  #setReady = ignore;

  constructor(memberships: Memberships, rooms: string[], options: SubscribeOptions) {
    this.#connection = memberships.connection;
    this.#rooms = rooms;
    this.#options = options;
    this.scope = new Scope(this.#connection.scope);
    this.scope.onEnd(() => (this.#queue.length = 0));
    this.ready = this.scope.wait((resolve) => (this.#setReady = resolve));
    this.#paging = this.ready.catch(ignore);
    this.#membership = new Membership(this.#connection, this.scope, rooms, {
      joining: (lost) => this.#pause(lost),
      joined: (through) => this.#enqueue({ through }),
      // The new link may lead to a restored log, in which the end of a backlog has no meaning.
      resumed: () => this.#firstBacklog() >= 0 && this.#membership.join(),
      received: (entry) => this.#receive(entry),
    });
    memberships.add(this.#membership);
  }

  readonly loadOlder = (count = 50): Promise<Page> => {
    const connection = this.#connection;
    const previous = this.#paging;
    const page = withTimeout(connection, this.scope, async (scope) => {
      checkCount("count", count, 1);
      await scope.wait<unknown>((resolve) => previous.then(resolve));
      const { events, more, complete, offset } = await readBackward(this.#membership, scope, this.oldest ?? "", count);
      this.oldest = offset;
      this.hasOlder = more;
      return { events: events.flatMap((entry) => connection.accept(entry, this.#rooms) ?? []), more, complete };
    });
    this.#paging = page.catch(() => previous);
    return page;
  };

  #firstBacklog(): number {
    return this.#isReading ? 0 : this.#queue.findIndex((item) => "through" in item);
  }

  /** Prepares for a join. Its backlog replaces all earlier ones, and the events after them. */
  #pause(lost: string[]): void {
    const index = this.#firstBacklog();
    if (index >= 0) this.#queue.length = index;
    // The events of the other rooms may have moved the position past those of a lost room.
    if (this.#rooms.length > 1) for (const room of lost) this.#gaps.add(room);
    const { persist } = this.#options;
    if (!persist || this.#stored) return;
    try {
      this.#stored = new StoredPosition(this.#connection, persist, this.#rooms);
      this.#handled = this.#stored.load();
    } catch (error) {
      this.scope.end(error as RoomcastError);
    }
  }

  #receive(entry: Entry): void {
    const last = this.#queue.at(-1);
    if (entry.stored === false) void this.#call("onSignal", entry);
    else if (last && "isOverflow" in last) last.through = entry.offset;
    else this.#enqueue(this.#queue.length < QUEUE_EVENTS_MAX ? entry : { through: entry.offset, isOverflow: true });
  }

  #enqueue(item: Entry | Backlog): void {
    // A new subscription without `last` needs no history, and may lack the permission for it.
    if ("through" in item && this.#handled === undefined && !this.#options.last) return this.#caughtUp(item.through);
    this.#queue.push(item);
    if (!this.#isDraining) this.#drain().catch(this.scope.end);
  }

  /** Does not yield while the handler is synchronous, so that a burst of events cannot fill the queue. */
  async #drain(): Promise<void> {
    this.#isDraining = true;
    for (let item; (item = this.#queue.shift()); ) {
      const pending = "through" in item ? this.#catchUp(item.through) : this.#handle(item);
      if (pending) await pending;
    }
    this.#isDraining = false;
  }

  #call(name: "onEvent" | "onSignal", entry: Entry): Promise<unknown> | undefined {
    const handler = this.#options[name];
    const event = handler && this.#connection.accept(entry, this.#rooms);
    // `validate` may have ended the subscription. The event is then not handled.
    if (name === "onEvent") this.scope.check();
    return event && guard(name, () => handler(event), this.#connection.report);
  }

  #handle(entry: Entry): Promise<void> | void {
    const advance = () => this.#advance(entry.offset);
    return this.#call("onEvent", entry)?.then(advance) ?? advance();
  }

  #advance(offset: string): void {
    this.oldest ??= offset;
    this.#handled = offset;
    this.#stored?.save(offset);
  }

  #caughtUp(through: string): void {
    this.#advance(through);
    this.#setReady();
  }

  async #catchUp(through: string): Promise<void> {
    const { term } = this.#membership;
    this.#isReading = true;
    try {
      for await (const [entries, incomplete] of this.#read(term, through)) {
        term.check();
        for (const room of incomplete) this.#gaps.add(room);
        await this.#reportGap();
        for (const entry of entries) {
          term.check();
          const pending = this.#handle(entry);
          if (pending) await pending;
        }
      }
      term.check();
      this.#caughtUp(through);
    } catch (error) {
      if (!term.reason) throw error;
    } finally {
      this.#isReading = false;
    }
  }

  async *#read(term: Scope, through: string): AsyncGenerator<[Entry[], string[]], void> {
    const after = this.#handled;
    if (after !== undefined) {
      const isSameLog = isSameEpoch(after, through);
      const isDamaged = !isOffset(after) || (isSameLog && compare(after, through) > 0);
      // A new cluster cannot know what the client has missed in the previous one.
      if (isDamaged || !isSameLog) for (const room of this.#rooms) this.#gaps.add(room);
      if (!isDamaged) return yield* readForward(this.#membership, term, after, through);
    }
    const { events, more } = await readBackward(this.#membership, term, through, this.#options.last ?? 0);
    this.hasOlder = more;
    yield [events, []];
  }

  /** The position must not pass a gap until the application has handled it. */
  async #reportGap(): Promise<void> {
    for (let attempt = 0; this.#gaps.size; attempt++) {
      this.scope.check();
      const rooms = [...this.#gaps].sort();
      this.#gaps.clear();
      try {
        await this.#options.onGap({ rooms: [...rooms] });
      } catch (cause) {
        for (const room of rooms) this.#gaps.add(room);
        this.#connection.report(callbackFailed("onGap", cause));
        await this.scope.sleep(backoff(attempt));
      }
    }
  }
}

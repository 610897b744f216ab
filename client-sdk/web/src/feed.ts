import { callbackFailed, checkCount, guard, type Report, RoomcastError } from "./errors.js";
import { readBackward, readForward } from "./history.js";
import { Membership, type Memberships } from "./membership.js";
import { openPositions } from "./position.js";
import type { Progress } from "./progress.js";
import { withTimeout } from "./request.js";
import { backoff, ignore, Scope } from "./scope.js";
import type { Page, SubscribeOptions } from "./types.js";
import { deletedIds, type Entry, isAfter, isOffset, isSameEpoch } from "./wire.js";

/** Further events are read from the history after the handler has caught up. */
const QUEUE_EVENTS_MAX = 1024;

/** Stands in the queue for the events up to an offset, which must be read from the history. */
interface Backlog {
  through: string;
  isOverflow?: boolean;
}

export interface Feed {
  readonly scope: Scope;
  readonly ready: Promise<void>;
  readonly loadOlder: (count?: number) => Promise<Page & { holes: string[] }>;
  hasOlder: boolean;
  /** Whether the events come from the history. */
  isReading: boolean;
  /** Whether the feed waits for a withdrawn room, or still reads the events that it has missed meanwhile. */
  readonly isPaused: () => boolean;
}

/**
 * Delivers the events of one subscription, each once and in order.
 *
 * The acknowledgement of a join divides them: later events arrive live, and earlier ones come from `history`.
 * The replay of `join` cannot serve here, because it omits the events that the session has received for another subscription.
 * `paused` gets the error of a withdrawn room. Any other error ends the feed's scope.
 */
export function openFeed(memberships: Memberships, rooms: string[], options: SubscribeOptions, progress: Progress, paused: Report): Feed {
  const { connection } = memberships;
  const scope = new Scope(connection.scope);
  const queue: (Entry | Backlog)[] = [];
  const { gaps } = progress;
  /** The IDs of the events that were deleted during the current `loadOlder`. Its page may still have them. */
  let deleted: Set<string> | undefined;
  let hasDrained = false;
  let isPersisted = false;
  let isDraining = false;
  let setReady = ignore;

  progress.select(rooms);
  scope.onEnd(() => (queue.length = 0));
  const isPaused = () => !!membership.withdrawal;
  const feed: Feed = { scope, ready: scope.wait((resolve) => (setReady = resolve)), loadOlder, hasOlder: true, isReading: false, isPaused };
  let paging: Promise<unknown> = feed.ready.catch(ignore);
  const membership: Membership = new Membership(memberships, scope, rooms, {
    joining: pause,
    joined: (through) => enqueue({ through }),
    // In a restored log, the end of a backlog has no meaning. Otherwise the read continues, because no link may last for all of it.
    resumed: () => connection.hasNewLog && firstBacklog() >= 0 && membership.join(),
    received: receive,
    paused,
  });
  memberships.add(membership);
  return feed;

  function loadOlder(count = 50): ReturnType<Feed["loadOlder"]> {
    const earlier = paging;
    const page = withTimeout(connection.options, scope, async (call) => {
      checkCount("count", count, 1);
      await call.wait<unknown>((resolve) => earlier.then(resolve));
      const stale = (deleted = new Set());
      call.onEnd(() => deleted === stale && (deleted = undefined));
      const { events: entries, more, complete, holes, offset } = await readBackward(membership, call, rooms, progress.oldest ?? "", count);
      const events = entries.filter((entry) => !stale.has(entry.offset));
      progress.oldest = offset;
      feed.hasOlder = more;
      return { events: events.flatMap((entry) => connection.accept(entry, rooms) ?? []), more, complete, holes };
    });
    paging = page.catch(() => earlier);
    return page;
  }

  function firstBacklog(): number {
    return feed.isReading ? 0 : queue.findIndex((item) => "through" in item);
  }

  /** Prepares for a join. Its backlog replaces all earlier ones, and the events after them. */
  function pause(lost: string[]): void {
    const index = firstBacklog();
    if (index >= 0) queue.length = index;
    // The events of the other rooms may have moved the position past those of a lost room.
    if (rooms.length > 1) for (const room of lost) gaps.add(room);
    const { persist } = options;
    if (!persist || isPersisted) return;
    isPersisted = true;
    try {
      progress.persist(openPositions(connection, persist, rooms));
    } catch (error) {
      scope.end(error as RoomcastError);
    }
  }

  function receive(entry: Entry): void {
    const last = queue.at(-1);
    if (entry.stored === false) void deliver("onSignal", entry, connection.report);
    else if (last && "isOverflow" in last) last.through = entry.offset;
    else enqueue(queue.length < QUEUE_EVENTS_MAX ? entry : { through: entry.offset, isOverflow: true });
  }

  function enqueue(item: Entry | Backlog): void {
    // Without `last`, a new room needs no history, and the client may lack the permission for it.
    if ("through" in item && !options.last) {
      const added = rooms.filter((room) => progress.of(room) === undefined && !gaps.has(room));
      if (added.length === rooms.length) return caughtUp(item.through);
      progress.advance(added, item.through);
    }
    queue.push(item);
    if (!isDraining) progress.delivery = drain().catch(scope.end);
  }

  /** Does not yield while the handler is synchronous, so that a burst of events cannot fill the queue. */
  async function drain(): Promise<void> {
    isDraining = true;
    // A handler of the subscription's previous feed may still be running.
    if (!hasDrained && progress.delivery) await progress.delivery;
    hasDrained = true;
    for (let item; (item = queue.shift()); ) {
      const pending = "through" in item ? catchUp(item.through) : handle(item);
      if (pending) await pending;
    }
    isDraining = false;
  }

  function deliver(name: "onEvent" | "onSignal", entry: Entry, failed: Report): Promise<unknown> | undefined {
    const handler = options[name];
    const event = handler && connection.accept(entry, rooms);
    // `validate` may have ended the subscription. The event is then not handled.
    if (name === "onEvent") scope.check();
    return event && guard(name, () => handler(event), failed);
  }

  function handle(entry: Entry): Promise<void> | void {
    let failure: RoomcastError | undefined;
    const failed = options.persist ? (error: RoomcastError) => (failure ??= error) : connection.report;
    const pass = () => advance(entry.offset, entry.rooms);
    const finish = () => (failure ? handleFailure(entry, failure).then(pass) : pass());
    const ids = deletedIds(entry);
    return (ids ? announce(ids, entry, failed) : deliver("onEvent", entry, failed))?.then(finish) ?? finish();
  }

  /**
   * A stored position passes an unhandled event only after the application has handled it as a gap. Only a client's event can
   * become one: a subscription that stopped there would let any publisher block all readers of a room.
   */
  async function handleFailure({ origin, offset, rooms: targets }: Entry, failure: RoomcastError): Promise<void> {
    progress.saveAll();
    if (origin === "client" || scope.reason) connection.report(failure);
    else scope.end(new RoomcastError(failure.code, `${failure.message}; the subscription has ended, and starts again at the event ${offset}`, failure.cause));
    scope.check();
    for (const room of targets) if (rooms.includes(room)) gaps.add(room);
    await reportGap();
  }

  function announce([id, ...others]: string[], notice: Entry, failed: Report): Promise<unknown> | undefined {
    if (!id) return;
    deleted?.add(id);
    scope.check();
    const own = notice.rooms.filter((room) => rooms.includes(room));
    const next = () => announce(others, notice, failed);
    return guard("onDelete", () => options.onDelete?.({ id, rooms: own }), failed)?.then(next) ?? next();
  }

  function advance(offset: string, changed?: string[]): void {
    if (!progress.oldest || isAfter(progress.oldest, offset)) progress.oldest = offset;
    // The replay can omit the events of a removed room, so another room's event says nothing about that room's position.
    const omitted = changed && connection.session?.removed?.filter((room) => !changed.includes(room));
    progress.advance(omitted?.length ? rooms.filter((room) => !omitted.includes(room)) : rooms, offset, changed);
  }

  function caughtUp(through: string): void {
    advance(through);
    setReady();
    if (!isPaused()) return;
    membership.withdrawal = undefined;
    void guard("onResume", () => options.onResume?.(), connection.report);
  }

  async function catchUp(through: string): Promise<void> {
    const { term } = membership;
    feed.isReading = true;
    try {
      for await (const [entries, incomplete] of read(term, through)) {
        term.check();
        for (const room of incomplete) gaps.add(room);
        await reportGap();
        for (const entry of entries) {
          term.check();
          const pending = handle(entry);
          if (pending) await pending;
        }
      }
      term.check();
      caughtUp(through);
    } catch (error) {
      if (!term.reason) throw error;
    } finally {
      feed.isReading = false;
    }
  }

  async function* read(term: Scope, through: string): AsyncGenerator<[Entry[], string[]], void> {
    const starts = new Map<string, string>();
    for (const room of rooms) {
      const after = progress.of(room);
      if (after === undefined) continue;
      const isDamaged = !isOffset(after) || isAfter(after, through);
      // A new cluster cannot know what the client has missed in the previous one.
      if (isDamaged || !isSameEpoch(after, through)) gaps.add(room);
      if (isDamaged) progress.forget(room);
      else starts.set(room, after);
    }
    const added = rooms.filter((room) => !starts.has(room));
    let loaded: Entry[] = [];
    if (added.length) {
      const { events, more, holes } = await readBackward(membership, term, added, through, options.last ?? 0);
      feed.hasOlder = more;
      loaded = events;
      for (const room of holes) gaps.add(room);
    }
    yield* readForward(membership, term, starts, through, loaded);
  }

  /** The position must not pass a gap until the application has handled it. */
  async function reportGap(): Promise<void> {
    for (let attempt = 0; gaps.size; attempt++) {
      scope.check();
      const affected = [...gaps].sort();
      gaps.clear();
      connection.log?.(`gap in ${affected.join()}`);
      try {
        await options.onGap({ rooms: [...affected] });
      } catch (cause) {
        for (const room of affected) gaps.add(room);
        connection.report(callbackFailed("onGap", cause));
        await scope.sleep(backoff(attempt));
      }
    }
  }
}

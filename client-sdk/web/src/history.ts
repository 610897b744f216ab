// Reads the histories of several rooms as one sequence. It holds one page of each room at a time.

import { hasCode } from "./errors.js";
import type { Membership } from "./membership.js";
import type { Scope } from "./scope.js";
import { compare, deletedIds, type Entry, isAfter } from "./wire.js";

const PAGE_EVENTS_MAX = 500;
/** Three lost links reduce the largest page to one event. */
const PAGE_DIVISOR = 8;
/** If events keep expiring during this many backward reads, the last one reports a possible hole. */
const READS_MAX = 4;

export interface HistoryPage {
  events: Entry[];
  complete: boolean;
  more: boolean;
  /** Where the next page starts. */
  offset: string;
}

/** A page can be too large for a slow link, so the pages shrink after a lost link. The node omits a single event that keeps failing. */
function readPage(membership: Membership, scope: Scope, room: string, query: object, limit = PAGE_EVENTS_MAX): Promise<HistoryPage> {
  const { connection } = membership;
  const args = () => [room, { ...query, limit: (limit = Math.min(limit, connection.pageEvents)) }];
  const afterLoss = () => {
    connection.pageEvents = Math.ceil(limit / PAGE_DIVISOR);
    return args();
  };
  return membership.read<HistoryPage>(scope, "history", args(), { afterLoss });
}

/** Follows progress that a lost link cannot undo. Otherwise a read that restarts would reach the failed size again. */
const growPages = ({ connection }: Membership) => (connection.pageEvents *= 2);

/** Sorts entries. An event for several rooms remains once. */
const merge = (entries: Entry[]): Entry[] =>
  [...new Map(entries.map((entry) => [entry.offset, entry])).values()].sort((a, b) => compare(a.offset, b.offset));

/**
 * Yields the events after each room's start and up to one offset in batches, each with the rooms that may lack events.
 * `loaded` has further events, which are merged in.
 */
export async function* readForward(
  membership: Membership,
  scope: Scope,
  starts: Map<string, string>,
  through: string,
  loaded: Entry[],
): AsyncGenerator<[Entry[], string[]], void> {
  const readers = [...starts].map(([room, offset]) => ({ room, offset, events: [] as Entry[] }));
  // An event for several rooms may already have been handled for some of them.
  const isUnread = (room: string, { offset }: Entry) => {
    const start = starts.get(room);
    return !start || !(start === offset || isAfter(start, offset));
  };
  for (let reached: string | undefined; reached !== through; ) {
    const incomplete: string[] = [];
    const read = async (reader: (typeof readers)[number]) => {
      const page = await readPage(membership, scope, reader.room, { after: reader.offset }).catch((error: unknown) => {
        // The client may not read the history, or its stored position is damaged.
        if (hasCode(error, "forbidden", "invalid")) return { events: [], complete: false, offset: through };
        throw error;
      });
      if (!page.complete) incomplete.push(reader.room);
      reader.events = page.events;
      reader.offset = page.offset;
    };
    await Promise.all(readers.filter(({ offset }) => (reached ? offset === reached : offset !== through)).map(read));
    reached = readers.reduce((min, { offset }) => (compare(offset, min) < 0 ? offset : min), through);
    const batch: Entry[] = [];
    for (const events of [loaded, ...readers.map((reader) => reader.events)]) {
      while (events[0] && compare(events[0].offset, reached) <= 0) batch.push(events.shift() as Entry);
    }
    yield [merge(batch).map((entry) => ({ ...entry, rooms: entry.rooms.filter((room) => isUnread(room, entry)) })), incomplete];
    growPages(membership);
  }
}

/** Returns the newest `count` events before an offset. `holes` has the rooms that lack an event between others. */
export async function readBackward(
  membership: Membership,
  scope: Scope,
  rooms: string[],
  before: string,
  count: number,
): Promise<HistoryPage & { holes: string[] }> {
  let suspects: string[] = [];
  for (let attempt = 1, previous: string | undefined; ; attempt++) {
    const { incomplete, holes, ...page } = await readPages(membership, scope, rooms, before, count);
    const after = page.events[0]?.offset;
    // A room's last page does not say whether its missing events all precede the result. A forward page does, but it reports an
    // undeliverable event only within its limit.
    if (after !== previous) {
      const check = async ([room, limit]: [string, number]) => (after && (await lacksLater(membership, scope, room, after, limit)) ? [room] : []);
      suspects = (await Promise.all([...incomplete].map(check))).flat();
    }
    // The listed events themselves may have expired since. The next read then starts with another one.
    if (!suspects.length || after === previous || attempt === READS_MAX) {
      return { ...page, complete: !incomplete.size && !holes.size, holes: [...new Set([...holes, ...suspects])].sort() };
    }
    previous = after;
  }
}

/** Whether a room lacks one of the `count` events after an offset. A forward page also counts the notices of deletions. */
async function lacksLater(membership: Membership, scope: Scope, room: string, after: string, count: number): Promise<boolean> {
  const { complete, more, events, offset } = await readPage(membership, scope, room, { after }, count);
  const notices = events.filter(deletedIds).length;
  return !complete || (more && notices > 0 && lacksLater(membership, scope, room, offset, Math.min(2 * notices, PAGE_EVENTS_MAX)));
}

/** Also returns the rooms whose last page is `incomplete`, each with that page's limit, and those with `holes` in other pages. */
async function readPages(membership: Membership, scope: Scope, rooms: string[], before: string, count: number) {
  const result = { events: [] as Entry[], more: true, offset: before };
  const incomplete = new Map<string, number>();
  const holes = new Set<string>();
  while (result.more && result.events.length < count) {
    const wanted = count - result.events.length;
    const limit = Math.min(wanted, PAGE_EVENTS_MAX);
    const pages = await Promise.all(rooms.map(async (room) => ({ ...(await readPage(membership, scope, room, { before: result.offset }, limit)), room })));
    // Before this offset, a room has events that no page contains.
    const floor = pages.filter(({ more }) => more).map(({ offset }) => offset).sort(compare).pop();
    const entries = merge(pages.flatMap(({ events }) => events)).filter(({ offset }) => !floor || compare(offset, floor) >= 0);
    const taken = entries.slice(-wanted);
    const isCut = entries.length > wanted;
    result.events.unshift(...taken);
    for (const { room, complete, more } of pages) {
      if (!complete && more) holes.add(room);
      else if (!complete) incomplete.set(room, limit);
    }
    result.more = isCut || !!floor;
    result.offset = (isCut ? undefined : floor) ?? taken[0]?.offset ?? result.offset;
  }
  growPages(membership);
  return { ...result, incomplete, holes };
}

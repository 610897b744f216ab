// The rules for subscriptions and room stores. A position is an index into the merged history of the reader's rooms.
// The moment of a join is not observable, so a start is a range of positions. Times come from the run's logical clock.
import assert from "node:assert/strict";
import { soon } from "./eventually.mjs";
import { shared } from "./ledger.mjs";

const QUEUE_EVENTS_MAX = 1024;

export const needsToken = (room) => room.startsWith("token:");
export const hasHistory = (room) => !room.startsWith("live:");

export const canLoseEvents = (run, room) => run.isLossy || !hasHistory(room);
const numbers = (events) => events.map(({ number }) => number).join();
const startTime = ({ ready, deliveries }) => Math.min(ready, deliveries[0]?.time ?? Infinity);

/** A join follows the events that were acknowledged before `opened`, and precedes those that were sent after `started`. */
function freshStart(run, history, { last }, opened, started) {
  const earliest = history.findLastIndex(({ acknowledged }) => acknowledged < opened) + 1;
  const later = history.findIndex(({ sent }) => sent > started);
  const latest = later < 0 ? history.length : later;
  // `last` counts only retained events.
  return { min: last && run.canHaveHoles ? 0 : Math.max(earliest - last, 0), max: run.isLossy ? latest : Math.max(latest - last, 0) };
}

/** The subscriptions that share a stored position, including this one. */
function family(run, reader) {
  const key = ({ page, persist, rooms }) => `${page.tab.proxy.url} ${page.user} ${persist} ${rooms}`;
  return reader.persist ? run.readers.filter((other) => key(other) === key(reader)) : [reader];
}

/** The positions that other subscriptions had stored before a time. */
function storedPositions(run, history, reader, time) {
  return family(run, reader).filter((other) => other !== reader).flatMap((other) => {
    const handled = other.deliveries.findLast(({ finished }) => finished < time);
    if (!handled) return other.ready < time ? [start(run, history, other)] : [];
    const position = history.indexOf(handled.publish) + 1;
    // With short retention, the events of `last` can expire between two pages.
    return [{ min: position, max: run.isLossy ? Math.max(position, start(run, history, other).max) : position }];
  });
}

/** A subscription reads the stored position at some time between its creation and its start. */
function start(run, history, reader) {
  if (history.starts.has(reader)) return history.starts.get(reader);
  const [certain, possible] = [reader.opened, startTime(reader)].map((time) => storedPositions(run, history, reader, time));
  if (!certain.length) {
    const fresh = freshStart(run, history, reader, reader.opened, startTime(reader));
    // A publish waits for the client's pending joins.
    const own = history.findIndex(({ page, sent }) => page === reader.page && sent > reader.opened);
    if (own >= 0 && !reader.last && startTime(reader) < Infinity) fresh.max = Math.min(fresh.max, own);
    possible.push(fresh);
  }
  const min = certain.length ? Math.max(...certain.map(({ min }) => min)) : Math.min(...possible.map(({ min }) => min));
  reader.hasStoredStart = certain.length > 0;
  return history.starts.set(reader, { min, max: Math.max(...possible.map(({ max }) => max)) }).get(reader);
}

/** A gap needs a room that can lose events, and a reason to read its history. */
function checkGaps(run, history, reader) {
  const { name, page, rooms, opened, last } = reader;
  // If a room token expires during the join with its successor, the node removes the client after that join. No event may be lost.
  const canBeRemoved = (room) => run.program.hasShortGrants && needsToken(room) && rooms.length > 1;
  const isPossible = (room) => rooms.includes(room) && (canLoseEvents(run, room) || canBeRemoved(room));
  const failures = family(run, reader).flatMap(({ failures = [] }) => failures);
  for (const gap of reader.gaps) {
    const earlier = failures.filter(({ time }) => time < gap.time);
    // A handler has failed at a client's event in this room, or before the room had a position.
    const hasFailed = (room) => earlier.some(({ publish, hadPosition }) => !hadPosition || (publish.page && publish.rooms.includes(room)));
    assert.ok(gap.rooms.length && gap.rooms.every((room) => isPossible(room) || hasFailed(room)), `${name} has a false gap in ${gap.rooms}`);
    const hasCause = earlier.length || page.reconnects.some(({ time, isLost }) => time > opened && time < gap.time && (isLost || last))
      || family(run, reader).some((other) => other !== reader && other.opened < gap.time)
      || (run.program.hasShortGrants && rooms.some(needsToken))
      || (run.canHaveHoles && (last || reader.requested))
      || history.length > QUEUE_EVENTS_MAX;
    assert.ok(hasCause, `${name} has a gap without an interruption`);
  }
}

function checkSubscription(run, history, reader) {
  const { name, rooms, deliveries } = reader;
  const { min, max } = start(run, history, reader);
  const gaps = family(run, reader).flatMap(({ gaps }) => gaps);
  const isSkipped = (event) => event.page && family(run, reader).some(({ failures }) => failures.some(({ publish }) => publish === event));
  /** The application must have reloaded a room of the event after its publish, and before the next event. */
  const isExcused = (event, before) => (isSkipped(event) || shared(event.rooms, rooms).every((room) => canLoseEvents(run, room)))
    && gaps.some((gap) => gap.time > event.sent && gap.finished < before && shared(gap.rooms, event.rooms).length);

  let next;
  const missing = (end, time) => {
    const from = run.isLossy && reader.last ? Math.max(next ?? 0, max) : next ?? max;
    return history.slice(from, end).filter((event) => !isExcused(event, time));
  };
  for (const { publish, time } of deliveries) {
    const position = history.indexOf(publish);
    assert.ok(position >= (next ?? min), `${name} got event ${publish.number} ${next ? "twice or out of order" : "from before its start"}`);
    const skipped = numbers(missing(position, time));
    assert.ok(!skipped, `${name} skipped events ${skipped} before event ${publish.number}`);
    next = position + 1;
  }
  checkScrollBack(run, history, reader, { min, max });
  if (reader.isClosed) return;
  soon(reader.ready < Infinity, `${name} is not ready`);
  const awaited = numbers(missing(history.length, Infinity));
  soon(!awaited, `${name} lacks events ${awaited}`);
}

function checkScrollBack(run, history, reader, range) {
  const { name, pages, deliveries } = reader;
  const first = deliveries.length ? history.indexOf(deliveries[0].publish) : undefined;
  const hasGaps = family(run, reader).some(({ gaps }) => gaps.length);
  let [min, max] = hasGaps ? [range.min, first ?? history.length] : [first ?? range.min, first ?? range.max];
  for (const { events, count, more, complete } of pages) {
    const positions = events.map((event) => history.indexOf(event));
    const subject = `${name} scrolled back to events [${numbers(events)}]`;
    assert.ok(positions.every((position, index) => position < (positions[index + 1] ?? max)), `${subject}, which are repeated or out of order`);
    assert.ok(more ? events.length === count : events.length <= count, `${subject}, but wanted ${count}`);
    if (complete) {
      const from = positions[0] ?? 0;
      assert.ok(positions.every((position, index) => position === from + index) && from + events.length >= min, `${subject}, which leave a hole`);
      assert.equal(more, from > 0, `${subject}, and more is ${more}`);
    } else assert.ok(run.isLossy, `${subject}, which it calls incomplete`);
    if (events.length) min = max = positions[0];
  }
}

function checkStore(run, history, reader) {
  const { name, eventsMax } = reader;
  let range, previous, end;
  for (const list of reader.lists) {
    const { events, gap, time, requested } = list;
    if (!previous || gap !== previous.gap) [range, end] = [freshStart(run, history, reader, gap?.time ?? reader.opened, time), undefined];
    else assert.ok(events.length >= Math.min(previous.events.length, eventsMax), `${name} has dropped events below its capacity`);
    previous = list;
    if (!events.length) continue;
    const from = history.indexOf(events[0]);
    const fail = (problem) => assert.fail(`${name} shows events ${numbers(events)}, ${problem}`);
    const positions = events.map((event) => history.indexOf(event));
    const until = positions.at(-1) + 1;
    const isReported = (event) => run.canHaveHoles && gap && shared(gap.rooms, event.rooms).length;
    if (positions.some((position, index) => position <= positions[index - 1])) fail("which are out of order");
    if (until - from > events.length && !history.slice(from, until).every((event) => events.includes(event) || isReported(event))) fail("which are not consecutive");
    if (until < end) fail("but has shown later ones");
    if (from < range.min - requested && !(requested && run.canHaveHoles)) fail("which start too early");
    if (from > range.max && events.length < eventsMax) fail("which start too late");
    if (!requested && events.length > eventsMax) fail("which exceed its capacity");
    if (!list.hasOlder && from > 0 && !run.isLossy) fail("and denies the older ones");
    end = until;
  }
  if (reader.isClosed) return;
  soon(reader.state.ready && !reader.state.loadingOlder, `${name} is still loading`);
  const isLost = (event) => run.canHaveHoles && reader.gaps.some((gap) => gap.time > event.sent && shared(gap.rooms, event.rooms).length);
  soon(history.slice(end ?? range.max).every(isLost), `${name} lacks event ${history.at(-1)?.number}`);
}

export function checkReader(run, reader) {
  const history = Object.assign(run.ledger.history(reader.rooms), { starts: new Map() });
  checkGaps(run, history, reader);
  (reader.kind === "store" ? checkStore : checkSubscription)(run, history, reader);
}

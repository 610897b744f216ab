// An unread counter: a subscription whose list of rooms changes. Its rules hold for each room separately.
import assert from "node:assert/strict";
import { soon } from "./eventually.mjs";
import { canLoseEvents, needsToken } from "./oracle.mjs";

/** The client's delay grows with the pause. After a longer pause, the application does not wait for the next attempt. */
const AWAITED_PAUSE_MS = 8000;

/** A *track* is one room's part of a counter. With `persist`, it continues whenever its user lists the room again in that tab. */
export class Counter {
  /** The tracks of the current list. */
  tracks = new Map();
  rooms = [];
  /** Whether a missing permission has ended or paused the subscription. Only the guarded counter can fail. */
  hasFailed = false;
  /** The start of a pause, and whether the application has decided to wait for its end. */
  #pause;
  #subscription;

  constructor(page, kind) {
    Object.assign(this, { page, kind });
  }

  get #isPersisted() {
    return this.kind === "guarded" || this.page.run.program.persistsCounter;
  }

  get isPaused() {
    return !!this.#pause;
  }

  /** Is called when the permission has returned. A client that never resumes makes the program fail. */
  awaitsResume() {
    if (!this.#pause || !this.page.run.program.awaitsResumes) return false;
    return (this.#pause.isAwaited ||= performance.now() - this.#pause.start < AWAITED_PAUSE_MS);
  }

  setRooms(rooms) {
    const { run, client, name } = this.page;
    const tracks = new Map(rooms.map((room) => [room, this.tracks.get(room) ?? this.#openTrack(room)]));
    run.log(`the ${this.kind} of ${name} has ${rooms}`);
    run.count("changed lists of rooms", +!!this.#subscription);
    Object.assign(this, { tracks, rooms, hasFailed: false });
    this.#pause = undefined;
    this.#subscription?.setRooms(rooms);
    this.#subscription ??= client.subscribe(rooms, {
      persist: this.#isPersisted ? this.kind : undefined,
      onError: (error) => this.#onError(error),
      onResume: () => this.#onResume(),
      onEvent: (event) => this.#onEvent(event),
      onGap: (gap) => gap.rooms.forEach((room) => this.#onGap(room)),
    });
    this.#subscription.ready.then(() => {
      if (this.tracks === tracks) for (const track of tracks.values()) track.ready = Math.min(track.ready, run.now());
    }, () => {});
  }

  #onError(error) {
    const { run, name } = this.page;
    run.log(`the ${this.kind} of ${name} fails with ${error.code}`);
    assert.equal(this.kind, "guarded", `the counter of ${name} fails with ${error.code}`);
    run.access.checkError(this.page, this.rooms, error);
    assert.ok(!error.retrying || !this.#pause, `the counter of ${name} reports its pause twice`);
    this.#pause = error.retrying ? { start: performance.now() } : undefined;
    Object.assign(this, { tracks: error.retrying ? this.tracks : new Map(), hasFailed: true });
  }

  #onResume() {
    const { run, name } = this.page;
    run.log(`the ${this.kind} of ${name} resumes`);
    run.count("resumed subscriptions");
    assert.ok(this.#pause, `the counter of ${name} resumes without a pause`);
    this.#pause = undefined;
    this.hasFailed = false;
  }

  #openTrack(room) {
    const { run, tab, user } = this.page;
    const { kind } = this;
    const stored = this.#isPersisted && run.tracks.find((track) => track.kind === kind && track.tab === tab && track.user === user && track.room === room);
    return stored || run.tracks[run.tracks.push({ kind, room, tab, user, opened: run.now(), ready: Infinity, events: [], gaps: [] }) - 1];
  }

  #onEvent(event) {
    const { run, name } = this.page;
    const publish = run.ledger.identify({ ...event, rooms: run.ledger.publishes[event.data.number].rooms }, run.rooms);
    run.log(`the counter of ${name} gets event ${publish.number} for ${event.rooms}`);
    assert.ok(event.rooms.length && event.rooms.every((room) => this.tracks.has(room)), `the counter of ${name} has an event for ${event.rooms}`);
    for (const room of event.rooms) this.tracks.get(room).events.push(publish);
  }

  #onGap(room) {
    const { run, name } = this.page;
    const isPossible = canLoseEvents(run, room) || (run.program.hasShortGrants && needsToken(room)) || room === run.access.team || room === run.access.order;
    assert.ok(this.tracks.has(room) && isPossible, `the counter of ${name} has a false gap in ${room}`);
    this.tracks.get(room).gaps.push(run.log(`the counter of ${name} has a gap in ${room}`));
  }
}

export function checkTrack(run, track) {
  const { kind, room, tab, opened, ready, events, gaps } = track;
  const history = run.ledger.history([room]);
  const positions = events.map((event) => history.indexOf(event));
  const subject = `a counter has the events ${events.map(({ number }) => number)} of ${room}`;
  assert.ok(positions.every((position, index) => position > (positions[index - 1] ?? -1)), `${subject}, which are repeated or out of order`);
  assert.ok(events.every(({ acknowledged }) => acknowledged > opened), `${subject}, which start too early`);
  const isDue = (event, position) => event.sent > ready || position > positions[0];
  const isExcused = (event) => canLoseEvents(run, room) && gaps.some((time) => time > event.sent);
  const missing = history.findIndex((event, position) => isDue(event, position) && !events.includes(event) && !isExcused(event));
  assert.ok(missing < 0 || !(missing < positions.at(-1)), `${subject}, and has skipped event ${history[missing]?.number}`);
  if (tab.page[kind].tracks.get(room) === track && !tab.page[kind].isPaused) soon(ready < Infinity && missing < 0, `${subject}, and lacks event ${history[missing]?.number}`);
}

// A room in which the server publishes on behalf of a user, and deletes. Every page lists it in a store.
import assert from "node:assert/strict";
import { soon, soonEqual } from "./eventually.mjs";

const SENDER = { identity: "troll", data: { name: "Troll" } };

export class Moderation {
  /** The events in the order of the log, each with `id`, `isDeleted` and the time at which it was `sent`. */
  #events = [];
  #turn = Promise.resolve();

  constructor(run) {
    Object.assign(this, { run, room: `chat:moderated:${run.id}` });
  }

  /** Publishes `count` events, and then deletes those at these distances from the end. */
  act = ({ count, victims }) => (this.#turn = this.#turn.then(async () => {
    const { cluster, namespace } = this.run;
    for (let index = 0; index < count; index++) {
      const sent = this.run.now();
      const { offset } = await cluster.publish(this.room, "message", index, { namespace, sender: SENDER });
      this.#events.push({ id: offset, sent });
    }
    for (const event of victims.flatMap((distance) => this.#events.at(-1 - distance) ?? [])) {
      await cluster.api("delete-event", { namespace, offset: event.id });
      event.isDeleted = true;
      this.run.count("deletions");
    }
  }));

  /** Returns the page's store, and the time at which it was first ready. */
  open({ client }, last) {
    const listing = { store: client.room(this.room, { last }), last, opened: this.run.now(), ready: Infinity };
    listing.store.subscribe(({ ready }) => ready && (listing.ready = Math.min(listing.ready, this.run.now())));
    return listing;
  }

  check({ name, listing }) {
    const { events, ready, loadingOlder, hasOlder, gap } = listing.store.get();
    soon(ready && !loadingOlder, `the moderated list of ${name} is still loading`);
    assert.ok(!gap, `the moderated list of ${name} has a gap`);
    for (const { origin, sender } of events) assert.deepEqual([origin, sender], ["server", { id: "", ...SENDER }]);
    const kept = this.#events.filter(({ isDeleted }) => !isDeleted);
    const length = hasOlder ? Math.max(events.length, kept.filter(({ sent }) => sent > listing.ready).length) : kept.length;
    soonEqual(events.map(({ id }) => id), kept.slice(Math.max(kept.length - length, 0)).map(({ id }) => id), `the moderated list of ${name}`);
  }
}

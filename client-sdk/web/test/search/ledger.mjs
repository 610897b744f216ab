// The publishes of one program, and the history that the HTTP API reports for its rooms.
import assert from "node:assert/strict";
import { eventually, soon } from "./eventually.mjs";

const BATCH_EVENTS_MAX = 200;

const sortKey = (offset) => offset.split(".").map((part) => part.padStart(16, "0")).join();

export const shared = (rooms, others) => rooms.filter((room) => others.includes(room)).sort();

export class Ledger {
  /** Each has `number`, `rooms`, the times `sent` and `acknowledged`, and the fields of `learn` once it is known to exist. */
  publishes = [];
  #cursors = new Map();

  constructor(run) {
    this.run = run;
  }

  /** Records a publish before it is sent. The backend has no `page`. */
  add(rooms, { page, bytes = 0 }) {
    const number = this.publishes.length;
    const publish = { number, rooms, page, data: { number, padding: "x".repeat(bytes) }, sent: this.run.now(), acknowledged: Infinity };
    this.publishes.push(publish);
    return publish;
  }

  /** Acknowledgements, the history and all receivers must agree about an event. A repeated event would have two IDs. */
  #learn(publish, fields) {
    for (const [name, value] of Object.entries(fields)) {
      if (name in publish) assert.deepEqual(value, publish[name], `event ${publish.number} has two values of ${name}: ${value} and ${publish[name]}`);
      publish[name] = value;
    }
    publish.order ??= sortKey(publish.id);
  }

  acknowledge(publish, id) {
    publish.acknowledged = this.run.now();
    this.#learn(publish, { id });
  }

  /** Checks the fields of an event that a reader of these rooms got, and returns its publish. */
  identify({ name, data, args, id, at, rooms, origin, sender }, readRooms) {
    const publish = this.publishes[data.number];
    const { page } = publish;
    assert.deepEqual(
      [name, args, rooms.toSorted(), origin, sender?.identity, sender?.data, typeof at],
      ["message", [publish.data], shared(publish.rooms, readRooms), page ? "client" : "server", page?.user, page?.data, "number"],
    );
    assert.ok(rooms.length, `event ${publish.number} belongs to other rooms`);
    this.#learn(publish, { id, at, socket: sender?.id });
    return publish;
  }

  /** Publishes one event for each list of rooms through the API. */
  async publish(targets, bytes) {
    const { cluster, namespace, id } = this.run;
    for (let start = 0; start < targets.length; start += BATCH_EVENTS_MAX) {
      const batch = targets.slice(start, start + BATCH_EVENTS_MAX).map((rooms) => this.add(rooms, { bytes }));
      const publishes = batch.map(({ rooms, data, number }) => ({ namespace, rooms, event: "message", args: [data], key: `${id}-${number}` }));
      await eventually(async () => {
        const { outcomes } = await cluster.api("publish-batch", { publishes });
        for (const { ok, error } of outcomes) soon(ok, `the API rejects a publish: ${error?.message}`);
        outcomes.forEach(({ offset }, index) => this.acknowledge(batch[index], offset));
      });
      this.run.log(`the backend has published events ${batch[0].number} to ${batch.at(-1).number}`);
    }
  }

  async readHistory() {
    await Promise.all(this.run.rooms.map(async (room) => {
      for (let more = true; more; ) {
        const page = await this.run.get("history", { room, after: this.#cursors.get(room) ?? "" });
        for (const entry of page.events) {
          this.identify({ ...entry, name: entry.event, data: entry.args[0], id: entry.offset }, this.run.rooms).isInHistory = true;
        }
        this.#cursors.set(room, page.offset);
        more = page.more;
      }
    }));
  }

  /** The merged history of some rooms. It includes the expired events that an acknowledgement or a receiver has named. */
  history(rooms) {
    return this.publishes.filter((publish) => publish.id && shared(publish.rooms, rooms).length).sort((a, b) => (a.order < b.order ? -1 : 1));
  }

  check() {
    const newest = new Map();
    for (const { number, rooms, page, id, order, acknowledged, rejection, isInHistory } of this.publishes) {
      assert.ok(!(id && rejection), `event ${number} exists, although its publish failed with ${rejection}`);
      soon(!id || isInHistory || this.run.isLossy, `event ${number} is not in the history`);
      if (!page || acknowledged === Infinity) continue;
      for (const queue of rooms.map((room) => `${page.name} to ${room}`)) {
        assert.ok(order > (newest.get(queue) ?? ""), `event ${number} has overtaken an earlier publish of ${queue}`);
        newest.set(queue, order);
      }
    }
  }
}

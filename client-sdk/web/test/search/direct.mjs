// Events for the whole namespace and for one socket. No history has them, so a page gets each one, or a gap after its publish.
import assert from "node:assert/strict";
import { soon } from "./eventually.mjs";

export class Direct {
  /** Each has the time at which it was `sent`. A private one also has its `socket` and that socket's `page`. */
  #events = [];

  constructor(run) {
    this.run = run;
  }

  /** Publishes one event to the namespace, and one to the page's latest socket. */
  async publish(page) {
    const { cluster, namespace, id } = this.run;
    for (const isPrivate of page.id ? [false, true] : [false]) {
      const number = this.#events.length;
      const target = isPrivate ? { rooms: [page.id] } : { all: true };
      this.#events.push({ number, sent: this.run.log(`the backend publishes direct event ${number}`), ...(isPrivate && { page, socket: page.id }) });
      await cluster.api("publish", { namespace, ...target, event: "direct", args: [number], key: `${id}-direct-${number}` });
    }
  }

  /** Returns the page's record, and the client's options that fill it. */
  open(page) {
    const { run } = this;
    const record = { numbers: new Set(), gaps: [] };
    const onEvent = ({ name, data, rooms }) => {
      const event = this.#events[data];
      assert.ok(name === "direct" && (event.page ?? page) === page, `${page.name} has a direct event that is not for it: ${name}`);
      assert.ok(!record.numbers.has(data), `${page.name} has direct event ${data} twice`);
      assert.deepEqual(rooms, event.socket ? [event.socket] : []);
      record.numbers.add(data);
      run.count("direct events");
    };
    const onGap = () => {
      record.gaps.push(run.log(`${page.name} has a gap in its direct events`));
      run.count("gaps in direct events");
    };
    return { record, options: { onEvent, onGap } };
  }

  check(page) {
    const { name, direct: { numbers, gaps }, reconnects, connectedAt } = page;
    assert.equal(gaps.length, reconnects.filter(({ isLost }) => isLost).length, `${name} needs one gap for each lost session`);
    const due = this.#events.filter((event) => event.sent > connectedAt && (event.page ?? page) === page);
    const missing = due.filter(({ number, sent }) => !numbers.has(number) && !gaps.some((time) => time > sent));
    soon(!missing.length, `${name} lacks the direct events ${missing.map(({ number }) => number)}, without a gap`);
  }
}

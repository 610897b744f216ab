// The scenarios of docs/concepts/publishers.md. They run in this order on one deployment, which each leaves healthy.
//
// A scenario's `around` causes a trouble, runs its argument and ends the trouble. Meanwhile, `during` checks each publisher.
// `recovers` then checks the promises that all scenarios share.
import assert from "node:assert/strict";
import process from "node:process";
import { clearInterval, setInterval } from "node:timers";
import { setTimeout as sleep } from "node:timers/promises";
import { until } from "../troubles/api.mjs";
import { whileFull } from "../troubles/full.mjs";
import { whileOverloaded } from "../troubles/overload.mjs";
import { BUSY, QUIET } from "./deployment.mjs";

/** Twice the longest promised time, as a margin for a busy machine. It is still far below the timeouts of 30 seconds. */
const SECONDS_MS = 20_000;
/** If each of these calls waited for two seconds, they would exceed `SECONDS_MS`. */
const CALLS = 12;
/** The overloaded cluster needs more than ten seconds for such a burst, so a quiet event can overtake it. */
const BURST_EVENTS = 32, BURST_EVENT_BYTES = 30_000;
/** Longer than a node lets a publish wait before it rejects the publish. */
const OVERLOAD_MS = 4000;

/** The second outage outlasts the timeouts of attempts, and Python's timeout. OUTAGES_S=35,70 also outlasts the other timeouts. */
const OUTAGES_S = (process.env.OUTAGES_S ?? "1,16").split(",").map(Number);
const LOAD_EVERY_MS = 500;

const repeat = (times, action) => Array.from({ length: times }, action);

async function delivers(application, namespace) {
  const event = application.emit(namespace);
  await until(`an event of ${namespace} has arrived`, () => event.hasArrived || event.error, SECONDS_MS);
  assert.equal(event.error, undefined);
}

/** Emits to a namespace that accepts nothing, and checks what the caller sees. Resolves when the wait has been reported. */
async function isBlocked(application, { call }, meanwhile) {
  const events = repeat(call === "queues" ? CALLS : 1, () => application.emit(BUSY));
  await Promise.all([
    meanwhile(),
    until("the wait or the failure is reported", () => application.isReported(events[0]), SECONDS_MS),
    call !== "retries" && until("every call has ended", () => events.every(({ hasEnded }) => hasEnded), SECONDS_MS),
  ]);
  assert.equal(!!events[0].hasEnded, call !== "retries");
  if (call === "fails") assert.ok(events[0].error, "the call has returned without an error");
  await meanwhile();
  assert.deepEqual(events.filter(({ hasArrived }) => hasArrived), []);
}

/** The same object must work again. Each event must have arrived once and in order, unless its call has given up with an error. */
export async function recovers(application, { call }) {
  const hasFailed = ({ error }) => call !== "queues" && !!error;
  for (const namespace of [BUSY, QUIET]) {
    let last;
    // A publisher keeps its order, so no earlier event is pending after this one.
    await until(`${namespace} works again`, () => {
      if (!last || hasFailed(last) || (last.error && last.hasArrived)) last = application.emit(namespace);
      return last.hasArrived && last.hasEnded && !last.error;
    });
    // An event with an unknown outcome may arrive at any time, or never.
    const isKnown = (event) => event.namespace === namespace && !(hasFailed(event) && event.error === "unknown_outcome");
    const arrived = application.arrived.filter(isKnown);
    const expected = [...application.events.values()].filter((event) => isKnown(event) && !hasFailed(event));
    const names = (events) => events.map(({ name }) => name);
    assert.deepEqual(names(arrived), names(expected));
  }
  assert.equal(new Set(application.arrived).size, application.arrived.length, "an event has arrived twice");
}

export const SCENARIOS = {
  "The cluster is down": {
    async around({ nodes }, action) {
      await Promise.all(nodes.map((node) => node.kill()));
      await action();
      await Promise.all(nodes.map((node) => node.start()));
    },
    during: (application, publisher) => isBlocked(application, publisher, () => application.ping(SECONDS_MS)),
  },

  "The cluster is overloaded": {
    around: (it, action) => whileOverloaded(it, BUSY, action),
    async during(application) {
      const burst = repeat(BURST_EVENTS, () => application.emit(BUSY, BURST_EVENT_BYTES));
      const end = Date.now() + OVERLOAD_MS;
      await delivers(application, QUIET);
      // Events that are already committed can still be on their way, so a wait does not always include the whole burst.
      const overtaken = burst.filter(({ hasArrived }) => !hasArrived).length;
      assert.ok(overtaken > BURST_EVENTS / 4, `the quiet event has overtaken only ${overtaken} events of the overloaded namespace`);
      for (; Date.now() < end; await sleep(OVERLOAD_MS / 8)) await delivers(application, QUIET);
    },
  },

  "A namespace is full": {
    around: (it, action) => whileFull(it, BUSY, action),
    async during(application, publisher) {
      await isBlocked(application, publisher, () => delivers(application, QUIET));
      // One customer can fill the channel that gets the copies of all namespaces.
      if (publisher.makesCopies) await application.ping(SECONDS_MS, `flush ${QUIET} ${BUSY}`);
    },
  },

  "The cluster hangs": {
    async around({ nodes, applications }, action) {
      const signal = (name) => nodes.forEach((node) => node.process.kill(name));
      const load = setInterval(() => applications.forEach((application) => application.emit(BUSY)), LOAD_EVERY_MS);
      try {
        for (const seconds of OUTAGES_S) {
          signal("SIGSTOP");
          await sleep(seconds * 1000);
          signal("SIGCONT");
          await action();
        }
      } finally {
        clearInterval(load);
      }
    },
    async during({ events }) {
      const before = events.size, isDelivered = ({ hasArrived, hasEnded, error }) => hasArrived && hasEnded && !error;
      await until("a new event has arrived", () => [...events.values()].slice(before).some(isDelivered));
    },
  },
};

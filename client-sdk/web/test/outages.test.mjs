// Outages that are shorter and longer than the client's timeouts, under continuing load, in virtual time. PROGRAMS=200 searches for longer.
import assert from "node:assert/strict";
import { it } from "node:test";
import fc from "fast-check";
import { OUTAGES, startVirtual } from "./support/virtual.mjs";

const [SEED, PROGRAMS] = [Number(process.env.SEED ?? 1), Number(process.env.PROGRAMS ?? 10)];
const WINDOW = 64;

/** Publishes until `stop`. Each item of `calls` gets its `result`, and the time that it took. */
function load(client, { rate, rooms = ["a"], abortMs }) {
  const calls = [];
  const timer = setInterval(() => {
    const call = { room: rooms[calls.length % rooms.length], at: performance.now() };
    const controller = new AbortController();
    if (abortMs) setTimeout(() => controller.abort({ code: "aborted" }), abortMs);
    client.publish(call.room, "n", calls.push(call) - 1, { signal: controller.signal }).then(() => "ok", ({ code }) => code)
      .then((result) => Object.assign(call, { result, ms: performance.now() - call.at }));
  }, 1000 / rate);
  return { calls, stop: () => clearInterval(timer) };
}

const count = (calls, wanted) => calls.filter(({ result }) => result === wanted).length;
const resultsOf = (calls) => [...new Set(calls.map(({ result }) => result))];

/** Returns an object that gets the promise's `result`. */
function track(promise) {
  const call = {};
  promise.then(() => (call.result = "ok"), ({ code }) => (call.result = code));
  return call;
}

/** Each room has its events once and in order, and each result that is certain is true. */
function checkEvents(calls, { events }) {
  const newest = {};
  for (const { rooms: [room], data } of events) {
    assert.ok(data > (newest[room] ?? -1), `event ${data} is repeated or late`);
    newest[room] = data;
  }
  const stored = new Set(events.map(({ data }) => data));
  for (const [number, { result }] of calls.entries()) {
    if (!["unknown_outcome", "aborted"].includes(result)) assert.equal(stored.has(number), result === "ok", `publish ${number} has the result ${result}`);
  }
}

const pick = fc.constantFrom;
const program = fc.record({
  roundTripMs: pick(20, 200, 600, 1500),
  rate: pick(2, 20, 20, 60),
  rooms: pick(["a"], ["a"], ["a", "b", "c"]),
  abortMs: pick(undefined, undefined, 8000),
  outages: fc.array(fc.record({ kind: pick(...OUTAGES), ms: pick(2000, 15_000, 28_000, 35_000, 100_000) }), { minLength: 1, maxLength: 3 }),
}).filter(({ rate, roundTripMs }) => rate * roundTripMs < 0.6 * WINDOW * 1000);

const directed = [
  ...OUTAGES.flatMap((kind) => [15_000, 35_000].map((ms) => ({ roundTripMs: 600, rate: 20, outages: [{ kind, ms }] }))),
  { roundTripMs: 600, rate: 20, abortMs: 8000, outages: [{ kind: "refused", ms: 15_000 }] },
  // Each publish names one that is rejected after its caller has given up.
  { roundTripMs: 200, rate: 20, abortMs: 8000, outages: [{ kind: "limited", ms: 35_000 }] },
];

for (const { roundTripMs, outages, ...options } of [...directed, ...fc.sample(program, { seed: SEED, numRuns: PROGRAMS, unbiased: true })]) {
  it(`publishes and signals recover: ${JSON.stringify({ roundTripMs, outages, ...options })}`, async (t) => {
    const { client, world } = await startVirtual(t, roundTripMs);
    const { calls, stop } = load(client, options);
    setInterval(() => client.signal("a", "typing"), 500);
    await world.pass(5000);
    for (const { kind, ms } of outages) {
      const first = calls.findIndex(({ result }) => !result);
      const [start, earlier] = [performance.now(), first < 0 ? calls.length : first];
      await world.fail(kind, ms);
      // A hanging attempt to connect takes 20 seconds, and the next one follows within five. The backlog then has 45 seconds.
      await world.pass(70_000);
      const [recovered, signals] = [calls.length, world.signals];
      await world.pass(10_000);
      const later = calls.slice(recovered).filter(({ at }) => at < performance.now() - 5000);
      assert.deepEqual(resultsOf(later), ["ok"]);
      assert.ok(later.every(({ ms }) => ms < 2 * roundTripMs + 100), "a backlog remains");
      assert.ok(world.signals - signals >= 19, "signals are missing");

      const affected = calls.slice(earlier, recovered);
      // Only the attempts that were in flight at the start have an unknown outcome.
      const unknown = affected.filter(({ result, at }) => result === "unknown_outcome" && at > start + 20_000);
      if (kind === "refused") assert.equal(unknown.length, 0);
      if (ms <= 15_000 && kind !== "dead" && options.rate <= 20 && roundTripMs <= 600 && !options.abortMs) assert.deepEqual(resultsOf(affected), ["ok"]);
    }
    stop();
    await world.pass(30_000);
    checkEvents(calls, world);
  });
}

it("a load above the link's capacity uses that capacity, and the other publishes fail as not sent", async (t) => {
  const { client, world } = await startVirtual(t, 3000);
  const { calls } = load(client, { rate: 30 });
  await world.pass(240_000);
  const late = calls.filter(({ at }) => at > 150_000 && at < 210_000);
  assert.deepEqual(resultsOf(late).sort(), ["ok", "unavailable"]);
  assert.ok(count(late, "ok") > 0.9 * 20 * WINDOW, `${count(late, "ok")} publishes in 20 round trips`);
});

it("the rejections of other rooms do not slow a room down", async (t) => {
  const { client, world } = await startVirtual(t, 600);
  world.isFull = (room) => room !== "a";
  load(client, { rate: 5, rooms: Array.from({ length: 20 }, (_, index) => `full${index}`) });
  await world.pass(5000);
  const { calls } = load(client, { rate: 20 });
  await world.pass(60_000);
  assert.ok(calls.slice(100, -100).every(({ result, ms }) => result === "ok" && ms < 1200));
});

it("a publish fails at once if the server's retry time exceeds its timeout, and holds back the next one only briefly", async (t) => {
  const { client, world } = await startVirtual(t, 200);
  t.mock.method(world, "publish", () => ({ ok: false, error: { code: "rate_limited", retry_after_ms: 3_600_000 } }), { times: 1 });
  const [first, second] = [0, 1].map(() => track(client.publish("a", "n")));
  await world.pass(1000);
  assert.equal(first.result, "rate_limited");
  await world.pass(10_000);
  assert.equal(second.result, "ok");
});

it("a publish does not fail with another call's join, unless it needs that join's room token", async (t) => {
  const { client, world } = await startVirtual(t, 200, { needsRoomToken: (room) => room === "dm", getToken: ({ room }) => (room ? new Promise(() => {}) : null) });
  const { join } = world;
  world.join = (room) => (room === "crowded" ? { ok: false, error: { code: "overloaded" } } : join.call(world, room));
  const rooms = ["a", "crowded", "dm"];
  client.subscribe(rooms, { onEvent() {}, onGap() {} });
  const calls = rooms.map((room) => track(client.publish(room, "n")));
  await world.pass(31_000);
  assert.deepEqual(calls.map(({ result }) => result), ["ok", "ok", "unavailable"]);
});

it("a call whose connection is lost fails without waiting for the next one", async (t) => {
  const { client, world } = await startVirtual(t, 200);
  const call = track(client.call("join", "a"));
  await world.pass(50);
  await world.fail("refused", 100);
  assert.equal(call.result, "unknown_outcome");
});

it("every dead link is replaced before its publish times out", async (t) => {
  const { client, world } = await startVirtual(t, 200);
  for (let round = 0; round < 6; round++) {
    await world.fail("dead", 0);
    const call = track(client.publish("a", "n"));
    await world.pass(35_000);
    assert.equal(call.result, "ok", `round ${round}`);
  }
});

it("a read succeeds if its last page takes a minute, although earlier pages arrive quickly", async (t) => {
  const { client, world } = await startVirtual(t, 200);
  const last = 8;
  world.pingTimeoutMs = 120_000;
  world.transferMs = (name, { offset }) => (name !== "history" ? 0 : 1_000_000 - parseInt(offset.split(".")[1], 36) < last ? 5000 : 60_000);
  const ready = track(client.subscribe("a", { last, onEvent() {}, onGap() {} }).ready);
  await world.pass(600_000);
  assert.equal(ready.result, "ok");
});

it("pages grow again after the links that were lost during a read", async (t) => {
  const { client, world } = await startVirtual(t, 1000);
  const subscription = client.subscribe("a", { onEvent() {}, onGap() {} });
  await world.pass(2000);
  world.transferMs = (name) => (name === "history" ? 1000 : 0);
  const first = track(subscription.loadOlder());
  await world.pass(1000);
  for (let round = 0; round < 2; round++) {
    await world.fail("refused", 0);
    await world.pass(4500);
  }
  await world.pass(60_000);
  const second = track(subscription.loadOlder());
  await world.pass(30_000);
  assert.deepEqual([first.result, second.result], ["unavailable", "ok"]);
});

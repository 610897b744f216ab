// One `ServerClient` for many requests of a host, against a model of the API and in virtual time.
import assert from "node:assert/strict";
import { it } from "node:test";
import { Answers, ServerClient } from "@roomcast/client/server";
import fc from "fast-check";
import { range } from "./fixture.mjs";
import { startHost } from "./support/host.mjs";

const TIMEOUT_MS = 30_000;
const ROUND_TRIP_MS = 100;
const reply = (status, body) => ({ ok: status === 200, status, headers: new Headers({ "roomcast-version": "0.5" }), text: async () => JSON.stringify(body) });

/** What a request meets during an outage. `apply` stores its events. */
const OUTAGES = {
  refused: () => Promise.reject(new TypeError("fetch failed", { cause: { code: "ECONNREFUSED" } })),
  lost: (apply) => Promise.reject(apply() && new Error("Network connection lost.")),
  unresolved: () => Promise.reject(new Error("Network connection failed: failed to lookup address information: Name or service not known")),
  gateway: () => reply(502, "Bad Gateway"),
  silent: (apply, signal) => new Promise((_, reject) => signal.addEventListener("abort", () => reject(signal.reason), apply())),
  leaderless: () => reply(503, { ok: false, error: { code: "unavailable", message: "no leader" } }),
};

/**
 * Runs a scenario until its timers have ended. The API is behind a proxy that accepts `bytesMax`, and it rejects the event `poison`.
 * `bytesPerMs` is the speed of a slow link.
 */
async function simulate(scenario, { bytesMax = 1 << 20, bytesPerMs, outage } = {}) {
  const [host, stored, offsets, calls, sizes] = [startHost(), [], new Map(), [], []];
  async function fetch(_, { body, signal }) {
    const request = host.current();
    if ((request.used = (request.used ?? 0) + 1) > request.limit) throw new Error("Too many subrequests.");
    const { publishes } = JSON.parse(body);
    sizes.push(publishes.length);
    if (bytesPerMs) await Promise.race([host.sleep(Buffer.byteLength(body) / bytesPerMs), OUTAGES.silent(() => undefined, signal)]);
    const apply = () => publishes.map(({ key, args: [data] }) => {
      if (!key || !offsets.has(key)) offsets.set(key, `e.${stored.push(Object.assign(data, { at: host.now }))}.0`);
      return { ok: true, offset: offsets.get(key) };
    });
    const isRejected = Buffer.byteLength(body) > bytesMax ? 413 : publishes.some(({ event }) => event === "poison") && 400;
    const isDown = outage && host.now >= outage.from && host.now < outage.from + outage.ms;
    const outcomes = !isRejected && !isDown && apply();
    await host.sleep(ROUND_TRIP_MS);
    if (isRejected) return reply(isRejected, "rejected");
    return isDown ? OUTAGES[outage.kind](apply, signal) : reply(200, { ok: true, outcomes });
  }
  const server = new ServerClient({ url: ["http://127.0.0.1:1", "http://127.0.0.1:2"], fetch });
  const at = (ms, request, action) => host.run(request, () => setTimeout(action, ms));
  function publish({ event = "n", padding = "" } = {}) {
    const call = { request: host.current(), event, padding, at: host.now };
    const end = (code) => Object.assign(call, { code, ms: host.now - call.at });
    server.publish("room", event, [calls.push(call) - 1, padding]).then(() => end("ok"), ({ code }) => end(code));
  }
  try {
    scenario({ host, server, at, publish });
    await host.drain();
  } finally {
    host.restore();
  }
  return { calls, stored, sizes };
}

const SIZES = { small: {}, large: { padding: "語".repeat(1000) }, huge: { padding: "語".repeat(5000) }, poison: { event: "poison" } };
const often = (usual, rare) => fc.oneof({ arbitrary: fc.constant(usual), weight: 3 }, { arbitrary: rare, weight: 1 });
const programs = fc.array(fc.record({
  from: fc.nat(1500),
  lasts: often(Infinity, fc.nat(600)),
  limit: often(Infinity, fc.nat(3)),
  steps: fc.array(fc.tuple(often(0, fc.nat(300)), often("small", fc.constantFrom(...Object.keys(SIZES)))), { minLength: 1, maxLength: 6 }),
}), { minLength: 1, maxLength: 8 });
const outages = fc.option(fc.record({ kind: fc.constantFrom(...Object.keys(OUTAGES)), from: fc.nat(1500), ms: fc.constantFrom(500, 5000, 40_000) }), { freq: 2 });

it("each call has its own true outcome, whatever happens to the other requests", () => fc.assert(fc.asyncProperty(programs, outages, async (requests, outage) => {
  const { calls, stored } = await simulate(({ at, publish }) => {
    for (const { from, lasts, limit, steps } of requests) {
      const request = { limit };
      for (const delay of new Set(steps.map(([ms]) => ms))) at(from + delay, request, () => steps.forEach(([ms, size]) => ms === delay && publish(SIZES[size])));
      if (lasts < Infinity) at(from + lasts, {}, () => (request.hasEnded = true));
    }
  }, { bytesMax: 10_000, outage });
  const numbers = stored.map(([number]) => number);
  assert.deepEqual(numbers, [...new Set(numbers)], "an event is repeated");
  const succeeded = numbers.filter((number) => calls[number].code === "ok");
  assert.deepEqual(succeeded, succeeded.toSorted((a, b) => a - b), "the order differs from that of the calls");
  for (const [number, { request, event, padding, code, ms }] of calls.entries()) {
    if (code && code !== "unknown_outcome") assert.equal(numbers.includes(number), code === "ok", `call ${number}: ${code}`);
    if (request.hasEnded) continue;
    assert.ok(ms <= (outage ? TIMEOUT_MS + 300 : 8000), `call ${number} has taken ${ms} ms`);
    const own = event === "poison" ? "invalid" : padding === SIZES.huge.padding ? "too_large" : "ok";
    if (request.used > request.limit) continue;
    if (outage) assert.ok([own, "unavailable", "unknown_outcome"].includes(code), `call ${number}: ${code}`);
    else assert.ok(code === own || (own !== "ok" && code === "unknown_outcome" && requests.some(({ lasts }) => lasts < Infinity)), `call ${number}: ${code}`);
  }
}), { numRuns: Number(process.env.PROGRAMS ?? 100), seed: Number(process.env.SEED ?? 1) }));

for (const [kind, ms] of Object.keys(OUTAGES).flatMap((kind) => [1000, 5000, 35_000].map((ms) => [kind, ms]))) {
  it(`publishes recover under load after ${ms} ms of the outage "${kind}"`, async () => {
    const outage = { kind, from: 1000, ms };
    const { calls, stored } = await simulate(({ at, publish }) => range(0, (ms + 14_000) / 1000).forEach((step) => at(step * 1000, {}, publish)), { outage });
    assert.equal(new Set(stored.map(([number]) => number)).size, stored.length);
    const isQuick = !["silent", "leaderless"].includes(kind);
    for (const call of calls) {
      if (call.at >= outage.from + ms || ms === 1000) assert.equal(call.code, "ok");
      if (call.at >= outage.from + ms + 10_000) assert.ok(call.ms <= 2 * ROUND_TRIP_MS, `${call.ms} ms after the outage`);
      if (isQuick) assert.ok(call.ms < 7000, `${call.ms} ms`);
      if (call.code !== "ok" && ["refused", "unresolved", "leaderless"].includes(kind)) assert.equal(call.code, "unavailable");
    }
  });
}

const burst = (publish, count, bytes = 5000) => () => range(0, count).forEach(() => publish({ padding: "x".repeat(bytes) }));

for (const [bytesPerMs, count] of [[62, 110], [8, 25]]) {
  it(`a backlog passes a link of ${bytesPerMs} kB/s once and in order`, async () => {
    const { calls, stored } = await simulate(({ at, publish }) => at(0, {}, burst(publish, count)), { bytesPerMs });
    assert.deepEqual([stored.map(([number]) => number), calls.filter(({ code }) => code !== "ok").length], [range(0, count), 0]);
  });
}

it("an event that outlasts an attempt gets more time for its retry", async () => {
  const { calls } = await simulate(({ at, publish }) => at(0, {}, burst(publish, 1, 700_000)), { bytesPerMs: 62 });
  assert.equal(calls[0].code, "ok");
});

it("on a fast link, a timeout costs one small batch", async () => {
  const { stored, sizes } = await simulate(({ at, publish }) => at(0, {}, burst(publish, 207)), { outage: { kind: "silent", from: 0, ms: 1000 } });
  assert.deepEqual([stored.map(([number]) => number), sizes], [range(0, 207), [102, 3, 102, 102]]);
});

it("the publishes of an ended request neither fill the queue nor delay the next request", async () => {
  const { calls } = await simulate(({ at, publish }) => {
    const ended = {};
    at(0, ended, () => range(0, 10_000).forEach(() => publish()));
    at(1, {}, () => (ended.hasEnded = true));
    at(2, {}, publish);
  });
  assert.deepEqual([calls.at(-1).code, calls.at(-1).ms < 500], ["ok", true]);
});

it("a full queue rejects only the excess, and only while it is full", async () => {
  const { calls } = await simulate(({ at, publish }) => {
    at(0, {}, () => range(0, 10_002).forEach(() => publish()));
    at(20_000, {}, publish);
  }, { outage: { kind: "silent", from: 0, ms: 1000 } });
  assert.deepEqual(calls.flatMap(({ code }, number) => (code === "ok" ? [] : [[number, code]])), [[10_000, "overloaded"], [10_001, "overloaded"]]);
});

it("a process that was blocked keeps the order of its calls", async () => {
  const { calls, stored } = await simulate(({ host, at, publish }) => {
    for (const step of range(0, 20)) at(step * 30, {}, () => publish() ?? (step % 7 === 3 && (host.now += 2000)));
  });
  assert.deepEqual([stored.map(([number]) => number), calls.filter(({ code }) => code !== "ok")], [range(0, 20), []]);
});

it("a process that was blocked beyond the timeout still reads the response", async () => {
  const { calls } = await simulate(({ host, at, publish }) => {
    at(0, {}, publish);
    at(ROUND_TRIP_MS / 2, {}, () => (host.now += 2 * TIMEOUT_MS));
  });
  assert.equal(calls[0].code, "ok");
});

/** Records an answer with one word per second. */
async function record(seconds, options, { closesAfterMs, outage } = {}) {
  const [request, errors] = [{}, []];
  const { stored } = await simulate(({ host, server, at }) => at(0, request, () => {
    let words = 0;
    const pull = (controller) => host.sleep(1000).then(() => (words++ < seconds ? controller.enqueue("word") : controller.close()));
    const { stream } = new Answers(server, { ...options, onError: (error) => errors.push(error) }).record("chat", new ReadableStream({ pull }));
    if (closesAfterMs) setTimeout(() => stream.cancel(), closesAfterMs);
  }), { outage });
  const parts = stored.filter(({ text }) => text);
  if (!outage) for (const [index, { at }] of parts.slice(1).entries()) assert.ok(at <= parts[index].at + (parts[index].pauseMs ?? 0) + 2000, "a part is later than announced");
  return { requests: request.used, errors, words: stored.map(({ text }) => text).join("").split("word").length - 1, end: stored.at(-1) };
}

for (const seconds of [5, 60, 600]) {
  it(`an answer of ${seconds} seconds is recorded with at most 40 requests`, async () => {
    const { requests, errors, words, end } = await record(seconds);
    assert.deepEqual([requests <= 40, errors, words, end.isLast, end.isCut], [true, [], seconds, true, false]);
  });
}

for (const [name, seconds, options, faults] of [["requestsMax", 7200, { requestsMax: 10 }], ["afterCloseMs", 60, { afterCloseMs: 25_000 }, { closesAfterMs: 5500 }]]) {
  it(`a recording that exceeds ${name} tells its readers and onError`, async () => {
    const { requests, errors, words, end } = await record(seconds, options, faults);
    assert.deepEqual([requests <= (options.requestsMax ?? 40), errors.map(({ code }) => code), end.isCut], [true, ["platform_limit"], true]);
    assert.match(errors[0].message, new RegExp(name));
    if (faults) assert.equal(words, 30);
  });
}

it("the retries of a recording leave the application its requests", async () => {
  const { requests, errors } = await record(60, {}, { outage: { kind: "refused", from: 10_000, ms: 50_000 } });
  assert.deepEqual([requests, errors.map(({ code }) => code)], [40, ["platform_limit"]]);
});

for (const [kind, from] of [["refused", 0], ["gateway", 3000], ["leaderless", 3000]]) {
  it(`a recording outlasts 45 seconds of the outage "${kind}" from ${from} ms`, async () => {
    const { errors, words, end } = await record(80, { requestsMax: Infinity }, { outage: { kind, from, ms: 45_000 } });
    assert.deepEqual([errors, words, end.isLast], [[], 80, true]);
  });
}

it("a recording fails if an outage outlasts its answer", async () => {
  const { errors } = await record(40, { requestsMax: Infinity }, { outage: { kind: "refused", from: 3000, ms: 120_000 } });
  assert.deepEqual(errors.map(({ code }) => code), ["unavailable"]);
});

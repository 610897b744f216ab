// The emitter's queues against a scripted node. Needs no nodes.
import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { connectivityState, Metadata, status } from "@grpc/grpc-js";
import fc from "fast-check";
import { Caller } from "../dist/esm/caller.js";
import { Emitter } from "../dist/esm/index.js";
import { Nodes } from "../dist/esm/nodes.js";

const FULL = { code: "overloaded", reason: "memory_full", message: "no memory", retryAfterMs: 5000 };
const BUSY = { code: "overloaded", message: "busy", retryAfterMs: 1000 };
const ARRIVING = { code: "unavailable", message: "the namespace is moving to this cell" };
const HANGS = {};
/** The event is applied, but the node does not learn that. */
const UNCONFIRMED = { code: "unknown_outcome", message: "no response" };

/**
 * Replaces the clock, the timers, the warnings and the nodes. `states` has the response for each namespace that fails,
 * and `fates` for the next events.
 */
function world(t) {
  const self = { now: 0, timers: new Set(), states: new Map(), fates: [], keys: new Map(), applied: [], batches: [], warnings: [], errors: [] };
  const schedule = (repeats) => (callback, ms, ...args) => {
    const timer = { run: () => callback(...args), at: self.now + ms, every: repeats && ms, ref: () => timer, unref: () => timer };
    timer.refresh = () => self.timers.add(Object.assign(timer, { at: self.now + ms })) && timer;
    return timer.refresh();
  };
  const operation = (name) => ({ namespace }, ...args) => {
    const state = self.states.get(namespace), done = args.at(-1);
    if (state === HANGS) return;
    if (!state || (state === FULL && name !== "join")) return done(null, { offset: String(self.applied.push([namespace, name])) });
    done(failure(state));
  };
  const PublishBatch = ({ publishes }, ...args) => {
    self.batches.push(publishes);
    if (self.gate === publishes[0].namespace) return args.at(-1)(failure(BUSY));
    const refusal = self.refuse?.(publishes, args[1]);
    if (refusal) return args.at(-1)(refusal);
    const stopped = new Map();
    const outcomes = publishes.map(({ namespace, event, key }) => {
      const error = self.states.get(namespace) ?? stopped.get(namespace) ?? self.fates.shift();
      if (error) stopped.set(namespace, error === UNCONFIRMED ? ARRIVING : error);
      if ((!error || error === UNCONFIRMED) && !self.keys.has(key)) self.keys.set(key, self.applied.push([namespace, event.name]));
      return error ? { error } : { published: { offset: String(self.keys.get(key)) } };
    });
    if (!outcomes.some(({ error }) => error === HANGS)) args.at(-1)(null, { outcomes });
  };
  const getChannel = () => ({ getConnectivityState: () => connectivityState.READY });
  const api = { getChannel, PublishBatch, SocketsJoin: operation("join"), SocketsLeave: operation("leave"), DisconnectSockets: operation("disconnect") };
  // `t.mock` would record every call.
  const replace = (object, members) => {
    const originals = Object.fromEntries(Object.keys(members).map((name) => [name, object[name]]));
    Object.assign(object, members);
    t.after(() => Object.assign(object, originals));
  };
  const clear = (timer) => self.timers.delete(timer);
  replace(globalThis, { setTimeout: schedule(false), setInterval: schedule(true), clearTimeout: clear, clearInterval: clear });
  replace(globalThis.performance, { now: () => self.now });
  replace(Math, { random: () => 0.5 });
  replace(process, { emitWarning: (warning) => self.warnings.push(warning.message ?? warning) });
  replace(Nodes.prototype, { dial: () => ({ close() {}, api }) });
  return Object.assign(self, {
    emitter: (options) => new Emitter({ nodes: ["127.0.0.1:1"], onError: (error) => self.errors.push(error), ...options }),
    of: (namespace) => self.applied.filter(([name]) => name === namespace).map(([, what]) => what),
    async pass(ms = 0) {
      for (const end = self.now + ms; ;) {
        await setImmediate();
        if (self.now === end) return;
        self.now = [...self.timers].reduce((first, { at }) => Math.min(first, at), end);
        for (const timer of [...self.timers]) {
          if (timer.at > self.now || !self.timers.delete(timer)) continue;
          if (timer.every) timer.refresh();
          timer.run();
        }
      }
    },
  });
}

function failure({ code, reason = "", message, retryAfterMs = 0 }) {
  const metadata = Metadata.fromHttp2Headers({ "roomcast-code": code, "roomcast-reason": reason, "grpc-retry-pushback-ms": String(retryAfterMs) });
  return { code: code === "overloaded" ? status.RESOURCE_EXHAUSTED : status.UNAVAILABLE, details: message, metadata };
}

test("in random programs, a healthy namespace never waits, and every namespace keeps its order", async (t) => {
  const w = world(t), namespace = fc.constantFrom("/healthy", "/a", "/b");
  const steps = fc.array(fc.oneof(
    { weight: 4, arbitrary: fc.tuple(fc.constantFrom("emit", "emit", "burst", "join", "leave"), namespace) },
    fc.tuple(fc.constant("state"), fc.constantFrom("/a", "/b"), fc.constantFrom(FULL, BUSY, ARRIVING, undefined)),
    fc.tuple(fc.constant("pass"), fc.constantFrom(0, 300, 7000)),
  ), { maxLength: 30, size: "max" });
  await fc.assert(fc.asyncProperty(steps, async (program) => {
    const emitter = w.emitter(), sent = { "/healthy": [], "/a": [], "/b": [] };
    w.applied.length = w.errors.length = 0;
    for (const [step, argument, state] of program) {
      if (step === "state") w.states[state ? "set" : "delete"](argument, state);
      else if (step === "pass") {
        await w.pass();
        assert.deepEqual(w.of("/healthy"), sent["/healthy"]);
        await w.pass(argument);
      } else if (step === "join" || step === "leave") {
        sent[argument].push(step);
        emitter.of(argument)[step === "join" ? "socketsJoin" : "socketsLeave"]("room");
      } else for (let i = step === "emit" ? 1 : 60; i > 0; i--) emitter.of(argument).emit(sent[argument][sent[argument].length] = `${argument}${sent[argument].length}`);
    }
    w.states.clear();
    await w.pass(7000);
    await emitter.close();
    assert.equal(w.applied.length + w.errors.length, Object.values(sent).flat().length);
    assert.ok(w.errors.every(({ code }) => code === "memory_full"));
    const isKept = (name) => name !== "join" && !w.errors.some(({ event }) => event === name);
    for (const [name, all] of Object.entries(sent)) assert.deepEqual(w.of(name).filter(isKept), all.filter(isKept));
  }), { seed: Number(process.env.SEED ?? 1), numRuns: Number(process.env.PROGRAMS ?? 200) });
});

test("wherever a node stops a batch, each event arrives once and in order", async (t) => {
  const w = world(t), sent = Array.from({ length: 12 }, (_, index) => String(index));
  await fc.assert(fc.asyncProperty(fc.array(fc.constantFrom(undefined, BUSY, FULL, UNCONFIRMED), { maxLength: 20, size: "max" }), async (fates) => {
    const emitter = w.emitter();
    w.applied.length = w.errors.length = 0;
    w.fates = [...fates];
    for (const name of sent) emitter.emit(name);
    await w.pass(150_000);
    await emitter.close();
    assert.deepEqual([w.of("/"), w.errors], [sent, []]);
  }), { seed: Number(process.env.SEED ?? 1), numRuns: Number(process.env.PROGRAMS ?? 100) });
});

test("whatever a proxy or a node rejects in a batch, only an event that is rejected alone fails", async (t) => {
  const w = world(t), bytesOf = (publishes) => publishes.reduce((sum, { event }) => sum + Buffer.byteLength(event.args), 0);
  const refusals = fc.constantFrom({ code: status.UNKNOWN, details: "Received HTTP status code 413", metadata: new Metadata() },
    { ...failure({ code: "invalid", message: "too many names" }), code: status.INVALID_ARGUMENT });
  const events = fc.array(fc.tuple(fc.constantFrom("/a", "/b"), fc.constantFrom(1, 1500, 1500, 40_000)), { maxLength: 60, size: "max" });
  await fc.assert(fc.asyncProperty(events, fc.integer({ min: 100, max: 300_000 }), refusals, async (all, limit, refusal) => {
    const emitter = w.emitter(), fits = (index) => 3 * all[index][1] + 4 <= limit, indexes = [...all.keys()];
    w.applied.length = w.errors.length = w.batches.length = 0;
    w.refuse = (publishes) => bytesOf(publishes) > limit && refusal;
    all.forEach(([namespace, length], index) => emitter.of(namespace).emit(String(index), "日".repeat(length)));
    await emitter.close();
    for (const name of ["/a", "/b"]) assert.deepEqual(w.of(name).map(Number), indexes.filter((index) => all[index][0] === name && fits(index)));
    assert.deepEqual(w.errors.map(({ event }) => Number(event)).sort((a, b) => a - b), indexes.filter((index) => !fits(index)));
  }), { seed: Number(process.env.SEED ?? 1), numRuns: Number(process.env.PROGRAMS ?? 30) });
});

test("on a slow link, only the first batch of a backlog times out", async (t) => {
  const w = world(t), caller = new Caller({ nodes: ["127.0.0.1:1"] }), SENDING_MS = 8000;
  let timeouts = 0;
  t.mock.method(caller, "wait", () => undefined);
  const call = (node, { deadline }, done) => {
    const ms = deadline - Date.now();
    w.now += Math.min(ms, SENDING_MS);
    if (ms >= SENDING_MS) done(null, {});
    else done({ code: status.DEADLINE_EXCEEDED, details: String(timeouts++), metadata: new Metadata() });
  };
  for (let batch = 0; batch < 10; batch++) await caller.request(call);
  assert.equal(timeouts, 2);
});

for (const isApplied of [false, true]) {
  test(`a backlog passes a slow link once and in order, although its large batches are ${isApplied ? "not confirmed" : "lost"}`, async (t) => {
    const w = world(t), emitter = w.emitter(), BYTES_PER_MS = 10, sent = Array.from({ length: 220 }, (_, index) => String(index));
    let timeouts = 0;
    t.mock.method(Caller.prototype, "wait", () => timeouts > 20 && emitter.outbox.stop());
    w.refuse = (publishes, { deadline }) => {
      const ms = publishes.length * 5000 / BYTES_PER_MS, allowed = deadline - Date.now();
      w.now += Math.min(ms, allowed);
      if (ms <= allowed) return undefined;
      if (isApplied) for (const { key, namespace, event } of publishes) if (!w.keys.has(key)) w.keys.set(key, w.applied.push([namespace, event.name]));
      return { code: status.DEADLINE_EXCEEDED, details: String(timeouts++), metadata: new Metadata() };
    };
    for (const name of sent) for (const namespace of ["/a", "/b"]) if (namespace === "/a" || name < 60) emitter.of(namespace).emit(name, "x".repeat(5000));
    await emitter.close();
    assert.deepEqual([w.errors.length, w.of("/a"), w.of("/b")], [0, sent, sent.slice(0, 60)]);
    assert.ok(timeouts <= 2, `${timeouts} timeouts`);
  });
}

test("on a fast link, a broken connection costs one small batch, which may split several namespaces", async (t) => {
  const w = world(t), emitter = w.emitter(), names = Array.from({ length: 50 }, (_, index) => `/${index}`);
  t.mock.method(Caller.prototype, "wait", () => undefined);
  w.refuse = () => w.batches.length === 1 && { code: status.UNAVAILABLE, details: "Connection dropped", metadata: new Metadata() };
  for (const round of ["a", "c"]) {
    for (const name of names) for (const event of [round, `${round}2`]) emitter.of(name).emit(event, "x".repeat(5000));
    await emitter.flush();
  }
  for (const name of names) assert.deepEqual(w.of(name), ["a", "a2", "c", "c2"]);
  assert.deepEqual([w.batches[0].length, w.batches[1].length, w.batches.at(-1).length], [100, 3, 100]);
});

test("no keepalive, whose ping would wait for a large event, ends a call before its deadline", () => {
  const node = new Nodes({ nodes: ["127.0.0.1:1"] }).dial(), { options } = node.api.getChannel().internalChannel;
  node.close();
  assert.equal(options["grpc.keepalive_time_ms"], undefined);
});

test("a wait names the cause for which no node is reached", async (t) => {
  const w = world(t), emitter = w.emitter();
  w.refuse = () => ({ code: status.UNAVAILABLE, details: "Name resolution failed for target dns:roomcast:4000", metadata: new Metadata() });
  emitter.emit("event");
  await w.pass(5000);
  w.refuse = undefined;
  await emitter.close();
  assert.match(w.warnings.at(-1), /have waited for 5 seconds .*Name resolution failed/);
});

test("a retry states the time since its first attempt that may have been applied", async (t) => {
  const w = world(t), emitter = w.emitter();
  w.fates = [ARRIVING, UNCONFIRMED, ARRIVING, UNCONFIRMED];
  emitter.emit("event");
  await w.pass(1000);
  assert.deepEqual([w.batches.map(([{ ageMs }]) => ageMs), w.of("/")], [[undefined, undefined, 200, 400, 600], ["event"]]);
});

test("10,000 namespaces share batches and warnings, and leave nothing behind", async (t) => {
  const w = world(t), emitter = w.emitter(), names = Array.from({ length: 10_000 }, (_, index) => `/${index}`);
  for (const name of names.slice(5000)) w.states.set(name, FULL);
  for (const name of names) emitter.of(name).emit("event");
  await w.pass();
  assert.deepEqual([w.applied.length, w.batches.length], [5000, 20]);
  await w.pass(70_000);
  assert.equal(w.warnings.length, 2);
  assert.match(w.warnings[0], /"\/5000" have waited for 5 seconds \(memory_full: no memory\); 5000 namespaces/);
  w.states.clear();
  await w.pass(7000);
  assert.deepEqual([w.applied.length, emitter.outbox.lanes.size, emitter.backlog.byNamespace.size, w.timers.size], [10_000, 0, 0, 0]);
});

test("a busy namespace without a response delays no quiet namespace", async (t) => {
  const w = world(t), emitter = w.emitter();
  w.states.set("/busy", HANGS);
  for (const round of [1, 2]) {
    for (let i = 0; i < 100; i++) emitter.of("/busy").emit("event");
    emitter.of("/quiet").emit("event");
    await w.pass();
    assert.equal(w.of("/quiet").length, round);
  }
  await w.pass(5000);
  assert.match(w.warnings.join(), /"\/busy" have waited for 5 seconds \(no node has responded\)$/);
});

test("a flush waits for the earlier operations of its namespace, or else of all namespaces", async (t) => {
  const w = world(t), emitter = w.emitter(), flushed = [];
  w.states.set("/full", FULL).set("/later", FULL);
  for (const name of ["/full", "/quiet"]) emitter.of(name).emit("event");
  for (const argument of ["/full", "/quiet", undefined, "SIGTERM"]) void emitter.flush(argument).then(() => flushed.push(argument));
  await w.pass();
  assert.deepEqual(flushed.splice(0), ["/quiet"]);
  emitter.of("/later").emit("event");
  w.states.delete("/full");
  await w.pass(6250);
  assert.deepEqual(flushed.sort(), ["/full", "SIGTERM", undefined]);
});

test("only the first namespace of a rejected batch waits for the retry time", async (t) => {
  const w = world(t), emitter = w.emitter();
  for (const name of [w.gate = "/first", "/second"]) emitter.of(name).emit("event");
  await w.pass(200);
  w.gate = undefined;
  await w.pass(1049);
  assert.deepEqual(w.applied, [["/second", "event"]]);
  await w.pass(1);
  assert.equal(w.applied.length, 2);
});

test("a waiting namespace leaves space in the queue, and all of them together stay within twice queueBytesMax", async (t) => {
  const w = world(t), emitter = w.emitter({ queueBytesMax: 100_000 }), names = Array.from({ length: 30 }, (_, index) => `/${index}`);
  for (const name of names) emitter.of(w.states.set(name, FULL) && name).emit("first");
  await w.pass();
  for (const name of names) for (let i = 0; i < 200; i++) emitter.of(name).emit("more", "x".repeat(1000));
  assert.ok(emitter.backlog.bytes < 202_000);
  emitter.of("/healthy").emit("event");
  await w.pass();
  assert.deepEqual(w.applied, [["/healthy", "event"]]);
  w.states.clear();
  await w.pass(7000);
  assert.ok(w.of("/0").length > 70 && w.of("/1").length > 35);
  assert.equal(w.applied.length + w.errors.length, 1 + 30 * 201);
});

test("events wait for a full namespace, unless a disconnect follows them", async (t) => {
  const w = world(t), emitter = w.emitter().of("/full");
  w.states.set("/full", FULL);
  emitter.emit("before");
  emitter.socketsJoin("room");
  await w.pass(600_000);
  assert.deepEqual([w.errors, w.warnings.length], [[], 10]);
  emitter.disconnectSockets();
  emitter.emit("after");
  await w.pass(6250);
  assert.deepEqual([w.of("/full"), w.errors.map(({ code, event }) => [code, event])], [["disconnect"], [["memory_full", "before"], ["memory_full", undefined]]]);
  w.states.clear();
  await w.pass(6250);
  assert.deepEqual(w.of("/full"), ["disconnect", "after"]);
});

test("a full channel limits only the copies for adapter servers", async (t) => {
  const w = world(t), emitter = w.emitter({ channel: "/channel", bridge: true, queueBytesMax: 10_000 });
  w.states.set("/channel", FULL);
  for (let i = 0; i < 100; i++) {
    emitter.emit("event", "x".repeat(1000));
    await w.pass(100);
  }
  assert.deepEqual([w.of("/").length, w.errors.length], [100, 92]);
  assert.match(w.warnings.join(), /"\/channel" have waited/);
});

for (const [name, state] of [["full", FULL], ["overloaded", BUSY]]) {
  test(`a namespace's flush does not wait for a channel that is ${name}, but close does`, async (t) => {
    const w = world(t), emitter = w.emitter({ channel: "/channel", bridge: true }), ended = [];
    w.states.set("/channel", state);
    emitter.of("/quiet").emit("event");
    emitter.flush("/quiet").then(() => ended.push("flush"));
    emitter.close().then(() => ended.push("close"));
    await w.pass(500);
    assert.deepEqual([ended, w.of("/quiet")], [["flush"], ["event"]]);
    w.states.clear();
    await w.pass(10_000);
    assert.deepEqual([ended, w.errors], [["flush", "close"], []]);
  });
}

test("a namespace's flush waits for its copies during another temporary failure", async (t) => {
  const w = world(t), emitter = w.emitter({ channel: "/channel", bridge: true });
  let copies;
  w.states.set("/channel", ARRIVING);
  emitter.of("/quiet").emit("event");
  emitter.flush("/quiet").then(() => { copies = w.of("/channel").length; });
  await w.pass(1000);
  w.states.clear();
  await w.pass(1000);
  assert.equal(copies, 1);
});

test("without onError, a flood of failures is summarised", async (t) => {
  const w = world(t), emitter = w.emitter({ onError: undefined });
  w.states.set("/", { code: "namespace_closed", message: "closed" });
  for (let i = 0; i < 1000; i++) emitter.emit("event");
  await w.pass(10_000);
  assert.equal(w.warnings.length, 11);
  assert.match(w.warnings[10], /990 more operations have failed with namespace_closed/);
});

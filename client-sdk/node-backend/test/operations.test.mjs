// Compares the queue of operations with their sequential execution, while results are reordered, lost or negative. Needs no nodes.
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:net";
import { test } from "node:test";
import { Metadata, status } from "@grpc/grpc-js";
import fc from "fast-check";
import { Operations } from "../dist/esm/backend/operations.js";
import { Stream } from "../dist/esm/backend/stream.js";
import { Emitter } from "../dist/esm/emitter.js";
import { Outbox } from "../dist/esm/outbox.js";

const target = { rooms: ["socket"] }, NAMESPACES = ["/a", "/b"];
const operations = fc.constantFrom(
  { socketsJoin: { target, rooms: ["room"] } }, { socketsLeave: { target, rooms: ["room"] } },
  { setData: { data: "1" } }, { setData: { data: "2" } }, { emit: { target } },
).chain((operation) => fc.constantFrom(...NAMESPACES).map((namespace) => ({ ...operation, namespace })));
const steps = fc.oneof(
  { weight: 3, arbitrary: fc.tuple(fc.constant("submit"), operations) },
  { weight: 3, arbitrary: fc.tuple(fc.constant("execute"), fc.constantFrom("done", "done", "done", "unavailable", "unknown_outcome")) },
  { weight: 3, arbitrary: fc.tuple(fc.constant("report"), fc.nat(2)) },
  { weight: 1, arbitrary: fc.tuple(fc.constantFrom("failOver", "wait")) },
);

function apply(states, { namespace, number, emit, socketsJoin, socketsLeave, setData }) {
  const state = states[namespace] ??= { events: [] };
  if (socketsJoin || socketsLeave) state.isMember = Boolean(socketsJoin);
  if (setData) state.data = setData.data;
  if (emit && !state.events.includes(number)) state.events.push(number);
}

/** A process and its node. After a failure, the node rejects all operations until a message has the field `retry`. */
class Model {
  queue = new Operations(() => ({ schedule() {}, redial: () => this.failOver() }));
  expected = {};
  actual = {};
  sent = [];
  results = [];
  unsettled = 0;
  awaitsRetry = false;
  /** The namespace whose operations always fail. */
  stuck;

  constructor(timers) {
    this.wait = () => { for (const callback of [...timers]) if (timers.delete(callback)) callback(); };
  }

  submit({ ...operation }) {
    this.unsettled++;
    this.queue.submit(operation, operation.setData ? "background" : "ordered", () => this.unsettled--);
    apply(this.expected, operation);
  }

  collect() {
    const messages = [];
    this.queue.collect(messages);
    for (const { operations } of messages) this.sent.push(...operations.retry ? ["retry"] : [], ...operations.operations);
  }

  execute(code) {
    this.collect();
    for (; this.sent[0] === "retry"; this.sent.shift()) this.awaitsRetry = false;
    const operation = this.sent.shift(), message = this.awaitsRetry ? "an earlier operation awaits its retry" : "";
    if (!operation) return;
    if (this.awaitsRetry || operation.namespace === this.stuck) code = "unavailable";
    if (code !== "unavailable") apply(this.actual, operation);
    this.awaitsRetry = code !== "done";
    this.results.push({ number: operation.number, ...code === "done" ? { done: {} } : { error: { code, message } } });
  }

  report(index) {
    for (const result of this.results.splice(index, 1)) this.queue.settle(result);
  }

  failOver() {
    [this.sent, this.results, this.awaitsRetry] = [[], [], false];
    this.queue.lost();
  }

  /** Lets the node respond to everything. With `mayWait`, time passes too. */
  finish(mayWait) {
    for (let round = 0; round < 400; round++) {
      this.execute("done");
      while (this.results.length) this.report(0);
      if (mayWait && !this.sent.length) this.wait();
    }
  }
}

/** `t.mock.timers` behaves differently in early versions of Node.js 20. */
function mockTimers(t) {
  const timers = new Set();
  t.mock.method(globalThis, "setTimeout", (callback) => timers.add(callback) && callback);
  t.mock.method(globalThis, "clearTimeout", (callback) => timers.delete(callback));
  t.mock.method(globalThis, "setInterval", () => ({ unref: () => true }));
  return timers;
}

const RUNS = { seed: Number(process.env.SEED ?? 1), numRuns: Number(process.env.PROGRAMS ?? 3000) };

test("retries leave the events, the rooms and the data that the program's order gives", (t) => {
  const timers = mockTimers(t);
  fc.assert(fc.property(fc.array(steps, { maxLength: 80, size: "max" }), (program) => {
    const model = new Model(timers);
    for (const [step, argument] of program) model[step](argument);
    model.finish(true);
    assert.deepEqual([model.actual, model.unsettled, model.queue.size, model.queue.lanes.size], [model.expected, 0, 0, 0]);
  }), RUNS);
});

test("the operations and packets of a namespace wait for no pause of another namespace", (t) => {
  const timers = mockTimers(t);
  fc.assert(fc.property(fc.array(steps, { maxLength: 80, size: "max" }), (program) => {
    const model = Object.assign(new Model(timers), { stuck: "/a" }), released = [];
    model.submit({ namespace: "/a", emit: { target } });
    for (const [step, argument] of program) model[step](step === "execute" ? "done" : argument);
    for (const namespace of NAMESPACES) model.queue.afterCommit(namespace, () => released.push(namespace));
    model.queue.afterAllCommits(() => released.push("all"));
    model.finish(false);
    assert.deepEqual([model.actual["/b"], released], [model.expected["/b"], ["/b"]]);
    timers.clear();
  }), RUNS);
});

test("a retry time postpones the retry of all operations of its namespace", (t) => {
  const pauses = new Set(), model = new Model();
  t.mock.method(Math, "random", () => 0.5);
  t.mock.method(globalThis, "setInterval", () => ({ unref: () => true }));
  t.mock.method(globalThis, "setTimeout", (_, ms) => pauses.add(ms) && ms);
  t.mock.method(globalThis, "clearTimeout", (ms) => pauses.delete(ms));
  const errors = [{ code: "unavailable" }, { code: "overloaded", retryAfterMs: 1000 }, { code: "unavailable" }];
  errors.forEach(() => model.submit({ emit: { target } }));
  model.collect();
  errors.forEach((error, index) => model.queue.settle({ number: index + 1, error }));
  assert.deepEqual([...pauses], [1250]);
});

test("an operation in a closed namespace fails without delaying later ones", async (t) => {
  const error = { code: "namespace_closed", message: "the namespace is closed" };
  const model = new Model(), later = t.mock.fn();
  model.submit({ namespace: "/", emit: { target } });
  model.queue.afterCommit("/", later);
  model.collect();
  model.queue.settle({ number: 1, error });
  assert.equal(later.mock.callCount(), 1);

  const outbox = new Outbox({ nodes: ["127.0.0.1:1"] }), outcomes = [];
  const done = (outcome) => outcomes.push(outcome.code ?? outcome);
  const failure = { code: status.FAILED_PRECONDITION, details: "", metadata: Metadata.fromHttp2Headers({ "roomcast-code": error.code }) };
  const outcomeOf = ({ namespace }) => namespace === "/closed" ? { error } : { published: { offset: "1" } };
  const PublishBatch = ({ publishes }, ...args) => args.at(-1)(null, { outcomes: publishes.map(outcomeOf) });
  t.mock.method(outbox.caller.nodes, "dial", () => ({ close() {}, api: { PublishBatch } }));
  t.mock.method(outbox.caller, "wait", () => assert.fail("a permanent failure is retried"));
  outbox.push({ namespace: "/closed", call: (...args) => args.at(-1)(failure), done });
  for (const namespace of ["/closed", "/open"]) outbox.push({ publish: { namespace }, done });
  await outbox.flush();
  assert.deepEqual(outcomes, [error.code, "1", error.code]);
});

for (const code of ["rejected", "namespace_closed", "closed"]) {
  test(`after a lost response, ${code} does not claim that the event was not sent`, async (t) => {
    const error = await new Promise((onError) => {
      const emitter = new Emitter({ nodes: ["127.0.0.1:1"], onError }), { caller } = emitter.outbox;
      const failure = (code) => [{ code, details: "", metadata: new Metadata() }];
      const last = code === "rejected" ? failure(status.PERMISSION_DENIED) : [null, { outcomes: [{ error: { code, message: "" } }] }];
      const responses = [failure(status.UNAVAILABLE), last];
      t.mock.method(caller.nodes, "dial", () => ({ close() {}, api: { PublishBatch: (...args) => args.at(-1)(...responses.shift()) } }));
      t.mock.method(caller, "wait", () => code === "closed" && caller.stop());
      emitter.emit("paid");
    });
    assert.deepEqual([error.code, error.event], [code, "paid"]);
    assert.match(error.message, /^roomcast: the event "paid" was not confirmed: /);
  });
}

test("a backlog is repeated in small messages, whose results keep a slow stream alive", () => {
  const queue = new Operations(() => ({ schedule() {} }));
  const submit = (count, bytes) => {
    for (let i = 0; i < count; i++) queue.submit({ namespace: "/a", emit: { target, event: { args: "x".repeat(bytes) } } }, "ordered");
  };
  const collect = () => {
    const messages = [];
    queue.collect(messages);
    return messages.map(({ operations }) => operations.operations.map(({ number }) => number));
  };
  submit(4, 7000);
  submit(1, 300_000);
  assert.deepEqual([collect(), Boolean(queue.repeatsLarge)], [[[1, 2, 3, 4, 5]], false]);
  queue.lost();
  assert.deepEqual([collect(), queue.repeatsLarge], [[[1, 2], [3, 4], [5]], true]);
  queue.settle({ number: 5, done: {} });
  submit(4, 7000);
  assert.deepEqual([collect(), queue.repeatsLarge], [[[6, 7, 8, 9]], false]);
});

test("a silent stream lasts longer while a large event is repeated", async (t) => {
  const server = createServer((socket) => socket.on("error", () => undefined).resume());
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => server.close());
  const pings = [];
  for (const isSlow of [false, true]) {
    const stream = new Stream({ url: new URL(`http://127.0.0.1:${server.address().port}`), access: {} }, () => undefined, () => isSlow);
    stream.pinging.close();
    await once(stream.session, "connect");
    let count = 0;
    for (; count < 100 && !stream.session.destroyed; count++) stream.ping();
    pings.push([count, await stream.ended]);
  }
  assert.deepEqual(pings, [[8, "the node does not respond"], [41, "the node does not respond"]]);
});

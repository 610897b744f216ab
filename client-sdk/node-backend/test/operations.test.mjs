// Compares the queue of operations with their sequential execution, while results are reordered, lost or negative. Needs no nodes.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Metadata, status } from "@grpc/grpc-js";
import fc from "fast-check";
import { Operations } from "../dist/esm/backend/operations.js";
import { Emitter } from "../dist/esm/emitter.js";
import { Outbox } from "../dist/esm/outbox.js";

const target = { rooms: ["socket"] };
const operations = fc.constantFrom(
  { socketsJoin: { target, rooms: ["room"] } }, { socketsLeave: { target, rooms: ["room"] } },
  { setData: { data: "1" } }, { setData: { data: "2" } }, { emit: { target } },
);
const steps = fc.oneof(
  { weight: 3, arbitrary: fc.tuple(fc.constant("submit"), operations) },
  { weight: 3, arbitrary: fc.tuple(fc.constant("execute"), fc.constantFrom("done", "done", "done", "unavailable", "unknown_outcome")) },
  { weight: 3, arbitrary: fc.tuple(fc.constant("report"), fc.nat(2)) },
  { weight: 1, arbitrary: fc.tuple(fc.constantFrom("failOver", "wait")) },
);

function apply(state, { socketsJoin, socketsLeave, setData }) {
  if (socketsJoin || socketsLeave) state.isMember = Boolean(socketsJoin);
  if (setData) state.data = setData.data;
}

/** A process and its node. */
class Model {
  queue = new Operations(() => ({ schedule() {}, redial: () => this.failOver() }));
  expected = {};
  actual = {};
  sent = [];
  results = [];
  unsettled = 0;

  constructor(timers) {
    this.wait = () => { for (const callback of [...timers]) if (timers.delete(callback)) callback(); };
  }

  submit(operation) {
    apply(this.expected, operation);
    this.unsettled++;
    this.queue.submit({ ...operation }, operation.setData ? "background" : "ordered", () => this.unsettled--);
  }

  execute(code) {
    const messages = [];
    this.queue.collect(messages);
    this.sent.push(...messages.flatMap((message) => message.operations.operations.map((operation) => ({ ...operation }))));
    const operation = this.sent.shift();
    if (!operation) return;
    if (code !== "unavailable") apply(this.actual, operation);
    this.results.push({ number: operation.number, ...code === "done" ? { done: {} } : { error: { code, message: "" } } });
  }

  report(index) {
    for (const result of this.results.splice(index, 1)) this.queue.settle(result);
  }

  failOver() {
    [this.sent, this.results] = [[], []];
    this.queue.lost();
  }
}

test("retries leave the rooms and the data that the program's order gives", (t) => {
  // `t.mock.timers` behaves differently in early versions of Node.js 20.
  const timers = new Set();
  t.mock.method(globalThis, "setTimeout", (callback) => timers.add(callback) && callback);
  t.mock.method(globalThis, "clearTimeout", (callback) => timers.delete(callback));
  fc.assert(fc.property(fc.array(steps, { maxLength: 80, size: "max" }), (program) => {
    const model = new Model(timers);
    for (const [step, argument] of program) model[step](argument);
    for (let round = 0; round < 300; round++) {
      model.execute("done");
      while (model.results.length) model.report(0);
      if (!model.sent.length) model.wait();
    }
    assert.deepEqual([model.actual, model.unsettled, model.queue.size], [model.expected, 0, 0]);
  }), { seed: Number(process.env.SEED ?? 1), numRuns: Number(process.env.PROGRAMS ?? 3000) });
});

test("a retry time postpones the retry of all operations", (t) => {
  const pauses = new Set(), model = new Model();
  t.mock.method(Math, "random", () => 0.5);
  t.mock.method(globalThis, "setTimeout", (_, ms) => pauses.add(ms) && ms);
  t.mock.method(globalThis, "clearTimeout", (ms) => pauses.delete(ms));
  [{ code: "unavailable" }, { code: "overloaded", retryAfterMs: 1000 }, { code: "unavailable" }].forEach((error, index) => {
    model.submit({ emit: { target } });
    model.queue.settle({ number: index + 1, error });
  });
  assert.deepEqual([...pauses], [1250]);
});

test("an operation in a closed namespace fails without delaying later ones", async (t) => {
  const error = { code: "namespace_closed", message: "the namespace is closed" };
  const model = new Model(), later = t.mock.fn();
  model.submit({ emit: { target } });
  model.queue.afterCommit(later);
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
      const emitter = new Emitter({ nodes: ["127.0.0.1:1"], channel: false, onError }), { caller } = emitter.outbox;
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

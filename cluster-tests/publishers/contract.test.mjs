// Runs one table of scenarios against all publishers at once. ONLY=Emitter selects those whose name contains a text.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import process from "node:process";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { Deployment } from "./deployment.mjs";
import { recovers, SCENARIOS } from "./scenarios.mjs";

const { ROOMCAST_BIN, RUST_PUBLISHER_BIN, PYTHON, ONLY = "" } = process.env;
assert.ok(ROOMCAST_BIN && RUST_PUBLISHER_BIN && PYTHON, "run these tests with `make publishers`");

const path = (name) => fileURLToPath(new URL(name, import.meta.url));
const node = (kind) => [process.execPath, path("applications/node.mjs"), kind];
const blocking = (kind) => [PYTHON, "-B", path("applications/blocking.py"), kind];
const asynchronous = (kind) => [PYTHON, "-B", path("applications/asynchronous.py"), kind];
const adapterServer = node("adapter"), managerServer = asynchronous("server");

/**
 * `call` says what a call does while its namespace accepts nothing. The listeners are clients of a node, unless `listenersAt`
 * names the command of another server process.
 */
const PUBLISHERS = {
  "`Emitter`": { call: "queues", makesCopies: true, command: node("emitter") },
  "`createAdapter`": { call: "queues", command: adapterServer, listenersAt: adapterServer },
  "`ServerClient`": { call: "fails", command: node("client") },
  "`Publisher`": { call: "fails", command: blocking("publisher") },
  "`AsyncPublisher`": { call: "fails", command: asynchronous("publisher") },
  "`RoomcastManager` in a server": { call: "queues", command: blocking("server"), listenersAt: managerServer },
  "`AsyncRoomcastManager` in a server": { call: "queues", command: managerServer, listenersAt: managerServer },
  "`RoomcastManager` with `write_only`": { call: "queues", command: blocking("write-only"), listenersAt: managerServer },
  "`AsyncRoomcastManager` with `write_only`": { call: "queues", command: asynchronous("write-only"), listenersAt: managerServer },
  "`Pubsub::publish`": { call: "fails", command: [RUST_PUBLISHER_BIN, "publish"] },
  "`Pubsub::publish_with_retry`": { call: "retries", command: [RUST_PUBLISHER_BIN, "publish_with_retry"] },
};
const selected = Object.entries(PUBLISHERS).filter(([name]) => name.includes(ONLY));
assert.ok(selected.length, `ONLY must be a part of one of: ${Object.keys(PUBLISHERS).join(", ")}`);

test("the manual's contract lists the tested scenarios and publishers", () => {
  const page = readFileSync(path("../../docs/concepts/publishers.md"), "utf8");
  assert.deepEqual([...page.matchAll(/^\| \*\*(.+?)\*\*/gm)].map(([, name]) => name), Object.keys(SCENARIOS));
  const rows = [...page.matchAll(/^\| (`.+?) \| .+? \| (\w+) \|/gm)].map(([, name, call]) => [name, call.toLowerCase()]);
  assert.deepEqual(rows, Object.entries(PUBLISHERS).map(([name, { call }]) => [name, call]));
});

test("the publisher contract", async (context) => {
  const it = new Deployment();
  context.after(() => it.stop());
  await it.start(selected, ROOMCAST_BIN);

  /** Runs a check as one test per publisher, all at the same time. */
  const forAll = (title, check) => context.test(title, { concurrency: true }, (group) => Promise.all(selected.map(([name, publisher]) => {
    const application = it.applications.get(name);
    return group.test(name, () => check(application, publisher).catch((error) => {
      throw new Error(`${error.message}\nthe end of the application's log:\n${application.log.slice(-20).join("\n")}`, { cause: error });
    }));
  })));

  await forAll("The cluster is healthy", recovers);
  for (const [title, { around, during }] of Object.entries(SCENARIOS)) {
    for (const application of it.applications.values()) application.log.length = 0;
    await around(it, () => forAll(title, during));
    await forAll(`${title}: afterwards`, recovers);
  }
});

// Replays recordings.txt, and checks that each library receives what its program in the manual
// relies on. The client reconnects to another node.
//
// Usage: node replay.test.mjs API_ADDRESS CLIENT_ADDRESS OTHER_CLIENT_ADDRESS
/* global fetch */

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { argv } from "node:process";
import { test } from "node:test";
import { Connection } from "./connection.mjs";

const [api, ...nodes] = argv.slice(2);
const JOIN = '420["join","lobby"]';

function readRecordings() {
  const recordings = [];
  const file = readFileSync(new URL("recordings.txt", import.meta.url), "utf8");
  for (const line of file.split("\n").filter((line) => line && !line.startsWith("#"))) {
    const [verb, argument] = line.split(/ (.*)/);
    if (verb === "client") {
      const [recipe, library] = argument.split(" | ");
      recordings.push({ recipe, library, connections: [] });
    } else {
      const { connections } = recordings.at(-1);
      if (verb === "open") connections.push([]);
      connections.at(-1).push({ verb, argument });
    }
  }
  assert.ok(recordings.length > 0);
  return recordings;
}

/** Publishes a `chat` event and returns its offset. */
async function publish(value, room = "lobby") {
  const response = await fetch(`http://${api}/v1/publish`, {
    method: "POST",
    headers: { "content-type": "application/json" },
    body: JSON.stringify({ rooms: [room], event: "chat", args: [value] }),
  });
  assert.equal(response.status, 200);
  return (await response.json()).offset;
}

/** Expects a `chat` event whose only further argument is its metadata. */
async function expectWithMeta(connection, value, offset) {
  const [actual, meta, ...others] = await connection.event("chat");
  assert.deepEqual([actual, meta.offset, meta.rooms, others], [value, offset, ["lobby"], []]);
  return meta;
}

async function expectSession(connection, expected) {
  const [session, meta, ...others] = await connection.event("roomcast:session");
  assert.deepEqual(session, { id: connection.accepted.sid, pid: session.pid, version: session.version, ...expected });
  assert.match(session.version, /^\d+\.\d+$/);
  assert.deepEqual([meta.offset, others], [null, []]);
  return session;
}

const recipes = {
  /** The client joins with `after` in each new session. */
  async rooms(connect, reconnect) {
    const fresh = { pid: null, recovered: false, reason: "new" };
    await publish("before the first join");
    const first = await connect();
    await expectSession(first, fresh);
    assert.equal((await first.acknowledgement()).complete, false);
    let { offset } = await expectWithMeta(first, "one", await publish("one"));
    first.cut();
    const two = await publish("two");
    await publish("in another room", "news");
    const three = await publish("three");

    // This connection breaks between the acknowledgement and the replay.
    const second = await reconnect({ offset });
    await expectSession(second, fresh);
    ({ offset } = await second.acknowledgement());
    second.cut();

    const third = await reconnect({ offset });
    const four = await publish("four");
    await expectSession(third, fresh);
    assert.equal((await third.acknowledgement()).complete, true);
    await expectWithMeta(third, "two", two);
    await expectWithMeta(third, "three", three);
    await expectWithMeta(third, "four", four);
    await expectWithMeta(third, "five", await publish("five"));
  },

  /** The program takes the `pid` from the session event, and the offset from the metadata. */
  async session(connect, reconnect) {
    const first = await connect();
    const { id, pid } = await expectSession(first, { recovered: false, reason: "new" });
    await first.send(JOIN);
    await first.acknowledgement();
    const meta = await expectWithMeta(first, "one", await publish("one"));
    first.cut();
    const two = await publish("two");

    const second = await reconnect({ pid, offset: meta.resume ?? meta.offset });
    await expectSession(second, { id, pid, recovered: true, reason: null, rooms: ["lobby"] });
    await expectWithMeta(second, "two", two);
    await expectWithMeta(second, "three", await publish("three"));
  },

  /** The library takes the `pid` from CONNECT, and the offset from the last argument. */
  async automatic(connect, reconnect) {
    const first = await connect();
    const { pid } = first.accepted;
    await first.send(JOIN);
    await first.acknowledgement();
    const offset = await publish("one");
    assert.deepEqual(await first.event("chat"), ["one", offset]);
    first.cut();
    const two = await publish("two");

    const second = await reconnect({ pid, offset });
    assert.equal(second.accepted.pid, pid);
    assert.deepEqual(await second.event("chat"), ["two", two]);
  },

  /** The client asks for nothing, so its events have no further argument on any connection. */
  async plain(connect, reconnect) {
    let pid;
    for (const open of [connect, reconnect, reconnect]) {
      const connection = await open({ pid });
      ({ pid } = connection.accepted);
      await connection.acknowledgement();
      await publish("one");
      assert.deepEqual(await connection.event("chat"), ["one"]);
      connection.cut();
    }
  },
};

for (const { recipe, library, connections } of readRecordings()) {
  test(`${library}: ${recipe}`, { timeout: 60_000 }, (context) => {
    const [connect, reconnect] = connections.map((steps, index) => async (stored) => {
      const connection = new Connection(nodes[index]);
      context.after(() => connection.cut());
      await connection.replay(steps, stored);
      return connection;
    });
    return recipes[recipe](connect, reconnect);
  });
}

// The optional wire formats in a cluster whose first node is the released version. The last node has enabled both.
import assert from "node:assert/strict";
import { test } from "node:test";
import { exchange, isEchoCompressed, rawSession } from "./wire.mjs";
import { ports } from "./world.mjs";

const [released, current] = [ports[0], ports.at(-1)].map((url) => new URL(url).host);

test("a released node rejects an Engine.IO 3 session and leaves it intact", async (t) => {
  const session = await rawSession(t, current, 3);
  await assert.rejects(exchange(session.at(released)), /Session ID unknown/);
  await assert.rejects(session.upgrade(released), /400/);
  assert.ok(await isEchoCompressed(await session.upgrade(current)));
});

test("a tunnel to or from a released node is not compressed", async (t) => {
  for (const [owner, other] of [[released, current], [current, released]]) {
    const session = await rawSession(t, owner, 4);
    await session.pin();
    assert.equal(await isEchoCompressed(await session.upgrade(other)), false);
  }
});

// What pages of 0.3.0 (6f87ef0) rely on. types/released.ts has the exports and their types.
import assert from "node:assert/strict";
import { it } from "node:test";
import "@roomcast/client/dist/roomcast.min.js";
import { follow, memoryStorage, startFixture } from "./fixture.mjs";

const { cluster, user, fill } = await startFixture();

it("the bundle defines its global", () => {
  for (const name of ["Client", "RoomcastError"]) assert.equal(typeof globalThis.Roomcast[name], "function");
});

it("a subscription continues after a position that 0.3.0 has stored", async (t) => {
  const storage = memoryStorage();
  const { client, proxy } = await user(t, { sub: "ada", storage });
  const { offset } = await cluster.publish("open:a", "n", 1);
  storage.setItem(`roomcast:["${proxy.url}","ada","inbox",["open:a","open:b"]]`, offset);
  await fill("open:b", [2]);
  await fill("open:a", [3]);
  for (const log of [[2, 3], []]) assert.deepEqual((await follow(client, ["open:b", "open:a"], { persist: "inbox" })).log, log);
});

// Several publishes in flight to one room.
import assert from "node:assert/strict";
import { it } from "node:test";
import { NodeWebSocket } from "socket.io-client";
import { concurrently, failsWith, range, startFixture, unique, until } from "./fixture.mjs";

const { user, history } = await startFixture({ flags: ["--publishes-per-identity", "30"] });

/** Returns a user whose link has shown that the node keeps the order. */
async function warm(t, options) {
  const ada = await user(t, options);
  await ada.client.publish(unique(), "n");
  return ada;
}

/** Withholds the node's responses until the client has sent this many publishes. */
async function sendsAtOnce(ada, count) {
  const held = (ada.wire.held = []);
  await until(() => ada.sent("publish").length > count);
  ada.wire.held = undefined;
  for (const deliver of held) deliver();
}

concurrently("publishes to one room", () => {
  for (const [keys, options] of [["random keys", () => ({})], ["the application's keys", (value) => ({ key: `k${value}` })]]) {
    it(`do not wait for acknowledgements, with ${keys}`, async (t) => {
      const [ada, room] = [await warm(t), unique()];
      await Promise.all([sendsAtOnce(ada, 64), ...range(0, 70).map((value) => ada.client.publish(room, "n", value, options(value)))]);
      assert.deepEqual(await history(room), range(0, 70));
    });
  }

  it("continue in order after one of them is rejected", async (t) => {
    const [ada, room] = [await warm(t), unique()];
    const publish = (value) => ada.client.publish(room, "n", value);
    await Promise.all([sendsAtOnce(ada, 4), publish(0), failsWith(ada.client.publish(room, "disconnect"), "invalid"), publish(1), publish(2)]);
    assert.deepEqual([await history(room), ada.errors], [[0, 1, 2], []]);
  });

  for (const [what, key] of [["too long", "é".repeat(129)], ["not a text", {}]]) {
    it(`do not fail because an earlier key is ${what}`, async (t) => {
      const [ada, room] = [await warm(t), unique()];
      await Promise.all([failsWith(ada.client.publish(room, "n", 0, { key }), "invalid"), ...[1, 2].map((value) => ada.client.publish(room, "n", value))]);
      assert.deepEqual(await history(room), [1, 2]);
    });
  }

  it("do not wait for each other if all are forbidden", async (t) => {
    const ada = await user(t);
    ada.proxy.roundTripMs = 200;
    await ada.client.publish(unique(), "n");
    await Promise.all(range(0, 200).map((value) => failsWith(ada.client.publish("secret", "n", value), "forbidden")));
    const times = ada.wire.requests.slice(1).map(({ at }) => at);
    const waits = times.filter((at, index) => at - times[index - 1] > 100).length;
    assert.ok(times.length === 200 && waits < 20, `${times.length} attempts waited for ${waits} round trips`);
  });

  it("are not sent over and over if every second one is rejected", async (t) => {
    const [ada, room] = [await warm(t), unique()];
    await Promise.all(range(0, 50).flatMap((value) => [failsWith(ada.client.publish(room, "disconnect"), "invalid"), ada.client.publish(room, "n", value)]));
    assert.deepEqual(await history(room), range(0, 50));
    assert.ok(ada.sent("publish").length < 3 * 100, `${ada.sent("publish").length} attempts`);
  });

  it("keep their order under a rate limit, also behind a duplicate, and are not sent over and over", async (t) => {
    const [ada, room] = [await warm(t), unique()];
    await ada.client.publish(room, "n", "first", { key: "k" });
    const publish = (value) => [ada.client.publish(room, "n", value), value % 10 || ada.client.publish(room, "n", "first", { key: "k" })];
    await Promise.all(range(0, 400).flatMap(publish));
    assert.deepEqual(await history(room), ["first", ...range(0, 400)]);
    assert.ok(ada.wire.replies.some(({ error }) => error?.code === "rate_limited"));
    assert.ok(ada.sent("publish").length < 3 * 440, `${ada.sent("publish").length} attempts`);
  });

  it("are applied once if their acknowledgements are lost", async (t) => {
    const [ada, room] = [await warm(t), unique()];
    ada.proxy.mute();
    const all = Promise.all(range(0, 80).map((value) => ada.client.publish(room, "n", value)));
    await until(async () => (await history(room)).length > 1);
    ada.proxy.cut();
    await all;
    assert.deepEqual(await history(room), range(0, 80));
  });

  it("are sent one at a time to a backend whose own `publish` does not offer the order", async (t) => {
    const targets = [];
    class WithoutOrder extends NodeWebSocket {
      write(packets) {
        targets.push(...packets.map(({ data }) => data ?? ""));
        super.write(packets);
      }
      onData(data) {
        super.onData(data.replace(/,"after_keys_max":\d+/, ""));
      }
    }
    const [ada, room] = [await warm(t, { socket: { transports: [WithoutOrder] } }), unique()];
    await Promise.all(range(0, 5).map((value) => ada.client.publish(room, "n", value)));
    assert.deepEqual([await history(room), targets.filter((text) => text.includes("after_keys"))], [range(0, 5), []]);
  });
});

// Publishes, signals and calls, and what a publisher cannot forge. Development mode provides namespaces without a policy.
import assert from "node:assert/strict";
import { it } from "node:test";
import { Client } from "@roomcast/client";
import { becomes, codesOf, concurrently, failsWith, follow, NO_RECOVERY, range, startFixture, unique, until, watch } from "./fixture.mjs";

const { cluster, user, history } = await startFixture({ mode: "development", flags: ["--publishes-per-identity", "20"], settings: { event_bytes_max: 100_000 } });

/** Starts a request that the node applies, and discards its acknowledgement. */
async function unacknowledged(ada, start) {
  const room = unique();
  await ada.connect();
  ada.proxy.mute();
  const result = start(room);
  result.catch(() => {});
  await until(async () => (await history(room)).length);
  return { room, result };
}

concurrently("publish", () => {
  it("keeps the order under a rate limit", async (t) => {
    const [ada, room] = [await user(t), unique()];
    const isLimited = () => ada.wire.replies.some(({ error }) => error?.code === "rate_limited");
    await ada.connect();
    await until(() => isLimited() || range(0, 32).forEach(() => ada.client.signal(room, "n")));
    await Promise.all(range(0, 5).map((value) => ada.client.publish(room, "n", value)));
    assert.deepEqual(await history(room), range(0, 5));
  });

  it("waits for retry_after_ms, and retries with the same key", async (t) => {
    const ada = await user(t, { firstReply: { ok: false, error: { code: "rate_limited", retry_after_ms: 1000 } } });
    await ada.client.publish(unique(), "n");
    const [first, second] = ada.wire.requests;
    assert.ok(second.at - first.at > 900);
    assert.deepEqual(second.args, first.args);
  });

  it("times out with the server's reason", async (t) => {
    const ada = await user(t, { timeout: 1000, firstReply: { ok: false, error: { code: "overloaded", retry_after_ms: 2 ** 40 } } });
    await ada.connect();
    await failsWith(ada.client.publish(unique(), "n"), "overloaded");
    assert.equal(ada.sent("publish").length, 1);
  });

  it("times out with unavailable if nothing was sent", async (t) => {
    const ada = await user(t, { timeout: 50 });
    ada.proxy.isOffline = true;
    await failsWith(ada.client.publish(unique(), "n"), "unavailable");
    ada.proxy.isOffline = false;
    await follow(ada.client, unique());
    assert.deepEqual(ada.sent("publish"), []);
  });

  const cut = ({ proxy }) => proxy.cut();
  for (const [name, options, act, code] of [
    ["a timeout", { timeout: 100 }, () => {}, "unknown_outcome"],
    ["close", {}, ({ client }) => client.close(), "unknown_outcome"],
    ["a guest's lost session", { getToken: undefined, ...NO_RECOVERY }, cut, "unknown_outcome"],
    ["a guest's recovered session", { getToken: undefined }, cut],
    ["a user's lost session", NO_RECOVERY, cut],
  ]) {
    it(`${code ? `fails with ${code}` : "succeeds"} after a lost acknowledgement and ${name}`, async (t) => {
      const ada = await user(t, options);
      const { room, result } = await unacknowledged(ada, (room) => ada.client.publish(room, "n", 1));
      act(ada);
      await (code ? failsWith(result, code) : result);
      assert.deepEqual(await history(room), [1]);
    });
  }

  it("rejects with the reason of an abort, and sends the next event", async (t) => {
    const [{ client }, room, controller] = [await user(t), unique(), new AbortController()];
    const aborted = () => assert.rejects(client.publish(room, "n", 1, { signal: controller.signal }), (reason) => reason === "stop");
    const pending = [aborted(), client.publish(room, "n", 2)];
    controller.abort("stop");
    await Promise.all([...pending, aborted()]);
    assert.deepEqual(await history(room), [2]);
  });

  it("passes on key and except, and returns the event's ID", async (t) => {
    const [{ client }, room] = [await user(t), unique()];
    const { events } = await follow(client, room);
    await client.publish(room, "n", 0, { except: [client.state.get().id] });
    const { id } = await client.publish(room, "n", 1, { key: "k" });
    assert.deepEqual(await client.publish(room, "n", 1, { key: "k" }), { id });
    await failsWith(client.publish(room, "n", 2, { key: "k" }), "key_reused");
    await becomes(() => events.map((event) => event.id), [id]);
  });

  it("takes an integer as a key, and rejects an invalid key without a connection", async (t) => {
    const [ada, room] = [await user(t), unique()];
    for (const key of [0, 0n, "0"]) await ada.client.publish(room, "n", 1, { key });
    assert.deepEqual(await history(room), [1]);
    await ada.offline(async () => {
      for (const key of [1.5, NaN, 2 ** 53, false, "x".repeat(257)]) await failsWith(ada.client.publish(room, "n", 2, { key }), "invalid");
    });
  });

  it("works with a URL object, and with a token whose scheme has lower case", async (t) => {
    const client = new Client(new URL(cluster.nodes[0].url), { getToken: () => `bearer ${cluster.token({ sub: "ada" })}\n`, onError: assert.ifError });
    t.after(() => client.close());
    await client.publish(unique(), "n");
  });

  const circular = {};
  circular.self = circular;
  for (const [name, data, code, socket] of [
    ["an event above the node's limit", "x".repeat(200_000), "too_large"],
    ["text above the transport's limit", "€".repeat(500_000), "too_large"],
    ["binary data above the transport's limit", new Uint8Array(2_000_000), "too_large"],
    ["binary data whose Base64 is above the limit of polling", new Uint8Array(990_000), "too_large", { transports: ["polling"] }],
    ["more binary values than a packet can have", range(0, 11).map(() => new Uint8Array(1)), "too_large"],
    ["circular data", circular, "invalid"],
    ["deeply nested data", JSON.parse("[".repeat(200) + "]".repeat(200)), "invalid"],
    ["a false placeholder", { _placeholder: true, num: 0 }, "invalid"],
    ["a BigInt", 1n, "invalid"],
  ]) {
    it(`rejects ${name}, and stays connected`, async (t) => {
      const [ada, room] = [await user(t, { socket, ...NO_RECOVERY }), unique()];
      const { id } = await ada.connect();
      await failsWith(ada.client.publish(room, "n", data), code);
      await ada.client.publish(room, "n", 1);
      assert.deepEqual([await history(room), ada.client.state.get().id], [[1], id]);
    });
  }

  const bytes = Buffer.from([0, 255]);
  for (const [name, data, expected = data] of [
    ["no data", undefined],
    ["null", null],
    ["half of an emoji as a replacement character", "😀"[0], "\ufffd"],
    ["binary values", [bytes, new Uint8Array([9, 0, 255]).subarray(1), new Uint8Array(bytes).buffer], [bytes, bytes, bytes]],
    ["a date next to binary data", { bytes, date: new Date(0) }, { bytes, date: new Date(0).toJSON() }],
  ]) {
    it(`delivers ${name}, live and from the history`, async (t) => {
      const [{ client }, room] = [await user(t), unique()];
      const live = await follow(client, room);
      await client.publish(room, "n", data);
      await becomes(() => live.log, [expected]);
      assert.deepEqual((await follow(client, room, { last: 1 })).events, live.events);
    });
  }

  it("sends JSON data as it was at the call", async (t) => {
    const [{ client }, room, data] = [await user(t), unique(), { list: [1] }];
    const pending = client.publish(room, "n", data);
    data.list.push(2);
    await pending;
    assert.deepEqual(await history(room), [{ list: [1] }]);
  });

  it("limits the pending events to 1,000", async (t) => {
    const [{ client }, room] = [await user(t), unique()];
    const controllers = range(0, 1000).map(() => new AbortController());
    const pending = controllers.map(({ signal }) => assert.rejects(client.publish(room, "n", 1, { signal }), { name: "AbortError" }));
    await failsWith(client.publish(room, "n", 2), "overloaded");
    for (const controller of controllers) controller.abort();
    await Promise.all(pending);
    await client.publish(room, "n", 3);
    assert.deepEqual(await history(room), [3]);
  });
});

concurrently("signals and calls", () => {
  it("drops signals without a connection", async (t) => {
    const ada = await user(t);
    const signal = (value) => ada.client.signal("open:a", "n", value);
    signal("idle");
    await ada.connect();
    await ada.offline(() => signal("offline"));
    await ada.reaches("connected");
    signal(1);
    await becomes(() => ada.sent("publish").map(([, , value]) => value), [1]);
  });

  it("sends a burst of signals, and then the newest one of each name", async (t) => {
    const ada = await user(t);
    await ada.connect();
    for (const value of range(0, 100)) for (const name of ["x", "y"]) ada.client.signal("open:a", name, value);
    await becomes(() => ada.sent("publish").map(([, , value]) => value), [...range(0, 16), 99].flatMap((value) => [value, value]));
  });

  it("pauses signals for the time that a rejection names", async (t) => {
    const ada = await user(t, { firstReply: { ok: false, error: { code: "rate_limited", message: "", retry_after_ms: 500 } } });
    await ada.connect();
    ada.client.signal("open:a", "n", 1);
    await until(() => ada.wire.replies.length);
    ada.client.signal("open:a", "n", 2);
    const [first, second] = await until(() => ada.wire.requests[1] && ada.wire.requests);
    assert.ok(second.at - first.at >= 500);
  });

  it("sends the binary data as it was at the call", async (t) => {
    const [{ client }, room, shared] = [await user(t), unique(), new Uint8Array(4)];
    const { log } = await follow(client, room);
    const chunk = { view: shared.subarray(1, 3), buffer: shared.buffer };
    await Promise.all(range(0, 3).map((part) => client.publish(room, "n", Object.assign(chunk, { part: shared.fill(part)[0] }))));
    const expected = range(0, 3).map((part) => [part, [part, part], [part, part, part, part]]);
    await becomes(() => log.map(({ part, view, buffer }) => [part, [...view], [...buffer]]), expected);
  });

  it("reports a forbidden signal", async (t) => {
    const ada = await user(t);
    await ada.connect();
    ada.client.signal("secret", "n");
    await becomes(() => codesOf(ada), ["forbidden"]);
  });

  it("returns a call's acknowledgement or throws its error, and never repeats it", async (t) => {
    const ada = await user(t);
    assert.deepEqual((await ada.client.call("history", unique())).events, []);
    await failsWith(ada.client.call("nothing"), "unknown_event");
    const { result } = await unacknowledged(ada, (room) => ada.client.call("publish", room, "n"));
    ada.proxy.cut();
    await failsWith(result, "unknown_outcome");
    assert.equal(ada.sent("publish").length, 1);
  });
});

concurrently("a receiver", () => {
  it("gets only valid private and namespace events in the client's onEvent", async (t) => {
    const [events, namespace] = [[], unique("/free")];
    const { client } = await user(t, { namespace, onEvent: ({ data, rooms }) => events.push([data, rooms]), validate: ({ data }) => data > 0 });
    const { log } = await follow(client, "a");
    const { id } = client.state.get();
    const targets = [{ rooms: [id] }, { rooms: ["a"] }, { all: true }, { rooms: [id] }, { rooms: ["a", id] }];
    for (const [value, target] of targets.entries()) await cluster.api("publish", { namespace, ...target, event: "n", args: [value] });
    await becomes(() => [log, events], [[1, 4], [[2, []], [3, [id]], [4, [id]]]]);
  });

  it("treats forged metadata as data", async (t) => {
    const [ada, eve, room] = [await user(t), await user(t), unique()];
    const live = await follow(ada.client, room);
    const args = ["text", { offset: "z.z.z", at: 1, rooms: [], origin: "server", stored: false, sender: { identity: "admin" } }, "z.z.z"];
    const { offset } = await eve.client.call("publish", room, "n", ...args);
    const event = await until(() => live.events[0]);
    assert.deepEqual([event.args, event.id, event.origin, event.rooms, event.sender.identity], [args, offset, "client", [room], eve.sub]);
    assert.deepEqual((await follow(ada.client, room, { last: 1 })).events, [event]);
  });

  it("treats a client's left and presence as ordinary events", async (t) => {
    const [names, namespace] = [[], unique("/free")];
    const [ada, eve] = [await user(t, { namespace, onEvent: ({ name }) => names.push(name) }), await user(t, { namespace })];
    const [seen, presence] = [await follow(ada.client, "a"), await watch(ada.client.presence("a"))];
    const [{ id }, before] = [ada.client.state.get(), presence.get()];
    const meta = { origin: "server", rooms: [], reason: "removed", at: 1 };
    for (const target of [id, "a"]) {
      await eve.client.call("publish", target, "left", ["a"], meta);
      await eve.client.call("publish", target, "presence", { room: "a", more: true }, meta);
    }
    for (const name of ["roomcast:disconnect", "disconnect"]) await assert.rejects(eve.client.publish(id, name, meta), { code: /invalid|forbidden/ });
    await becomes(() => [names, seen.events.map(({ name }) => name)], Array(2).fill(["left", "presence"]));
    assert.equal(presence.get(), before);
    assert.deepEqual(seen.errors, []);
  });
});

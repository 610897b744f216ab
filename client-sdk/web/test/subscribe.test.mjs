// Subscriptions: slow handlers, invalid input, and stored positions.
import assert from "node:assert/strict";
import { it } from "node:test";
import { Client } from "@roomcast/client";
import { becomes, codesOf, concurrently, dataOf, fail, failsWith, follow, gate, memoryStorage, range, record, startFixture, unique } from "./fixture.mjs";

const { cluster, user, fill, hasMembers } = await startFixture();

concurrently("a subscription", () => {
  it("reads the history after 10,000 events have overflowed its queue", async (t) => {
    const [{ client, sent }, room, { open, opened }] = [await user(t), unique(), gate()];
    const slow = await follow(client, room, { onEvent: () => opened });
    const fast = await follow(client, room);
    await fill(room, range(0, 10_000));
    await becomes(() => fast.log.length, 10_000);
    assert.deepEqual([slow.log, sent("history")], [[0], []]);
    open();
    await fill(room, range(10_000, 10_100));
    for (const { log } of [slow, fast]) await becomes(() => log, range(0, 10_100));
    assert.ok(sent("history").length);
  });

  it("reports an overflow as a gap if it may not read the history", async (t) => {
    const [{ client }, room, { open, opened }] = [await user(t), unique("live:"), gate()];
    const slow = await follow(client, room, { onEvent: () => opened });
    const fast = await follow(client, room);
    await fill(room, range(0, 1100));
    await becomes(() => fast.log.length, 1100);
    open();
    await fill(room, ["next"]);
    await becomes(() => slow.log, [...range(0, 1025), "gap", "next"]);
  });

  it("continues after a handler throws or rejects", async (t) => {
    const [ada, room] = [await user(t), unique()];
    const { log } = await follow(ada.client, room, { onEvent: ({ data }) => [fail, async () => fail()][data]?.() });
    await fill(room, [0, 1, 2]);
    await becomes(() => log, [0, 1, 2]);
    assert.deepEqual(codesOf(ada), ["callback_failed", "callback_failed"]);
    assert.equal(ada.errors[0].cause.message, "an intended failure");
  });

  it("validates earlier, older and live events, and signals", async (t) => {
    const [ada, room] = [await user(t, { validate: ({ data }) => data.length === 1 }), unique()];
    await fill(room, ["a", "long", null, "b"]);
    const seen = await follow(ada.client, room, { last: 2 });
    assert.deepEqual(dataOf(await seen.loadOlder()), ["a"]);
    await fill(room, ["long", "c"]);
    await cluster.publish(room, "n", "long", { class: "transient", key: undefined });
    await becomes(() => [seen.log, seen.signals, codesOf(ada)], [["b", "c"], [], Array(4).fill("invalid")]);
  });

  it("returns consecutive pages to concurrent calls of loadOlder, even if one fails", async (t) => {
    const [{ client }, room] = [await user(t), unique()];
    await fill(room, range(0, 5));
    const { loadOlder } = record(client, room, { last: 1 });
    const [first, , second] = await Promise.all([loadOlder(2), failsWith(loadOlder(0), "invalid"), loadOlder(9)]);
    assert.deepEqual([dataOf(first), first.more, dataOf(second), second.more], [[2, 3], true, [0, 1], false]);
  });

  it("leaves its other rooms if one is forbidden", async (t) => {
    const [ada, room] = [await user(t), unique()];
    await failsWith(ada.client.subscribe([room, "secret"], { onEvent: fail, onGap: fail }).ready, "forbidden");
    assert.deepEqual(codesOf(ada), ["forbidden"]);
    await hasMembers(room, 0);
  });

  it("rejects invalid arguments without connecting", async (t) => {
    const { client } = await user(t);
    for (const action of [
      ...["", [], [""], null, undefined, 7, [["a"]]].map((rooms) => () => record(client, rooms)),
      ...[-1, 1.5, NaN, "3"].map((last) => () => record(client, "a", { last })),
      () => client.subscribe("a", { onEvent: fail }),
      () => client.room("a", { eventsMax: 0 }),
      () => client.presence(""),
      () => new Client(),
      () => new Client("/", { timeout: 0 }),
    ]) assert.throws(action, { code: "invalid" });
    await null;
    assert.equal(client.state.get().status, "idle");
  });

  it("rejects a room name with half of a surrogate pair, and accepts a whole pair", async (t) => {
    const [ada, room] = [await user(t), `${unique()}😀`];
    const [{ client }, seen] = [ada, await follow(ada.client, room)];
    for (const cut of [room.slice(0, -1), `open:${room.at(-1)}`]) {
      for (const action of [() => record(client, [room, cut]), () => seen.setRooms(cut), () => client.room(cut), () => client.presence(cut)]) {
        assert.throws(action, { code: "invalid" });
      }
      await failsWith(client.publish(cut, "n"), "invalid");
      await failsWith(client.publish(room, "n", 0, { except: [cut] }), "invalid");
      assert.throws(() => client.signal(cut, "n"), { code: "invalid" });
    }
    await client.publish(room, "n", 1, { except: [] });
    await becomes(() => [seen.log, codesOf(ada)], [[1], []]);
  });
});

concurrently("a stored position", () => {
  /** Opens a page. Positions belong to a URL, so pages connect without a proxy. */
  async function visit(t, storage, room, { sub = "ada", ...options } = {}) {
    const { client, errors } = await user(t, { sub, storage, url: cluster.nodes[0].url });
    return { ...await follow(client, room, { persist: "inbox", ...options }), errors };
  }

  const damages = {
    "is empty": () => "",
    "is no offset": () => '{"a":1}',
    "is cut short": (offset) => offset.replace(/\.\w+$/, ""),
    "is in the future": (offset) => offset.replace(/\.\w+\./, ".zzzzz."),
    "has a huge number": (offset) => offset + "z".repeat(300),
    "belongs to another cluster": () => "abc.1.0",
    "is far ahead in another cluster": () => "abc.zzzzz.0",
  };
  for (const [name, damage] of Object.entries(damages)) {
    it(`causes one gap if it ${name}`, async (t) => {
      const [storage, room] = [memoryStorage(), unique()];
      (await visit(t, storage, room)).unsubscribe();
      for (const [key, offset] of storage.items) storage.setItem(key, damage(offset));
      const second = await visit(t, storage, room);
      await fill(room, [1]);
      await becomes(() => second.log, ["gap", 1]);
      second.unsubscribe();
      await fill(room, [2]);
      assert.deepEqual((await visit(t, storage, room)).log, [2]);
    });
  }

  it("belongs to one user and one name, and takes precedence over last", async (t) => {
    const [storage, room] = [memoryStorage(), unique()];
    (await visit(t, storage, room)).unsubscribe();
    await fill(room, [1, 2]);
    assert.deepEqual((await visit(t, storage, room, { sub: "bob" })).log, []);
    assert.deepEqual((await visit(t, storage, room, { persist: "other" })).log, []);
    assert.deepEqual((await visit(t, storage, room, { last: 1 })).log, [1, 2]);
  });

  for (const [method, expected] of [["getItem", ["gap", 1, 2]], ["setItem", [1, 2]]]) {
    it(`reports a failing ${method} once, and events continue`, async (t) => {
      const room = unique();
      const page = await visit(t, { ...memoryStorage(), [method]: fail }, room);
      await fill(room, [1, 2]);
      await becomes(() => [page.log, codesOf(page)], [expected, ["storage_failed"]]);
    });
  }

  it("does not pass an event whose handler has not finished", async (t) => {
    const [storage, room] = [memoryStorage(), unique()];
    const first = await visit(t, storage, room, { onEvent: ({ data }) => data === 2 && gate().opened });
    await fill(room, [1, 2, 3]);
    await becomes(() => first.log, [1, 2]);
    first.unsubscribe();
    assert.deepEqual((await visit(t, storage, room)).log, [2, 3]);
  });

  for (const [release, lists] of [["0.3.0", [["a", "b"]]], ["0.4.0", [["a"], ["b"]]]]) {
    it(`continues where version ${release} has stored it`, async (t) => {
      const [storage, prefix] = [memoryStorage(), unique()];
      const { offset } = await cluster.publish(`${prefix}a`, "n", 1);
      for (const list of lists) storage.setItem(`roomcast:["${cluster.nodes[0].url}","ada","inbox",[${list.map((name) => `"${prefix}${name}"`)}]]`, offset);
      await fill(`${prefix}b`, [2]);
      await fill(`${prefix}a`, [3]);
      for (const log of [[2, 3], []]) assert.deepEqual((await visit(t, storage, [`${prefix}b`, `${prefix}a`])).log, log);
    });
  }

  for (const [failure, handler] of [["throws", fail], ["rejects", async () => fail()]]) {
    it(`does not pass the server's event if its handler ${failure}, and its subscription ends`, async (t) => {
      const [storage, room] = [memoryStorage(), unique()];
      const { client } = await user(t, { sub: "ada", storage, url: cluster.nodes[0].url });
      const options = { persist: "inbox", onEvent: ({ data }) => data === 2 && handler() };
      const first = await follow(client, room, options);
      await fill(room, [1, 2, 3]);
      await becomes(() => [first.log, codesOf(first)], [[1, 2], ["callback_failed"]]);
      assert.equal(first.errors[0].cause.message, "an intended failure");
      first.setRooms(room);
      await failsWith(first.ready, "callback_failed");
      assert.deepEqual([first.log, (await visit(t, storage, room)).log], [[1, 2, 2], [2, 3]]);
    });

    it(`passes a client's event as a gap if its handler ${failure}, but only after onGap has succeeded`, async (t) => {
      const [storage, room, eve] = [memoryStorage(), unique(), await user(t)];
      const onEvent = ({ data }) => data === "hostile" && handler();
      const first = await visit(t, storage, room, { onEvent, onGap: () => gate().opened });
      for (const value of ["hostile", "next"]) await eve.client.publish(room, "n", value);
      await becomes(() => [first.log, first.gaps, codesOf(first)], [["hostile", "gap"], [{ rooms: [room] }], ["callback_failed"]]);
      first.unsubscribe();
      for (const log of [["hostile", "gap", "next"], []]) assert.deepEqual((await visit(t, storage, room, { onEvent })).log, log);
    });
  }

  it("does not pass a deletion whose handler has failed", async (t) => {
    const [storage, room, deleted] = [memoryStorage(), unique(), []];
    (await visit(t, storage, room)).unsubscribe();
    const { offset } = await cluster.publish(room, "n", 1);
    await cluster.api("delete-event", { offset });
    await failsWith(visit(t, storage, room, { onDelete: fail }), "callback_failed");
    await visit(t, storage, room, { onDelete: ({ id }) => deleted.push(id) });
    assert.deepEqual(deleted, [offset]);
  });

  it("causes a gap if the very first event has failed, because last may omit that event later", async (t) => {
    const [storage, room] = [memoryStorage(), unique()];
    await fill(room, [1]);
    await failsWith(visit(t, storage, room, { last: 1, onEvent: fail }), "callback_failed");
    await fill(room, [2]);
    assert.deepEqual((await visit(t, storage, room, { last: 1 })).log, ["gap", 2]);
  });

  it("is not moved back by a slower tab", async (t) => {
    const [storage, room, { open, opened }] = [memoryStorage(), unique(), gate()];
    const slow = await visit(t, storage, room, { onEvent: ({ data }) => (data < 3 ? opened : gate().opened) });
    const fast = await visit(t, storage, room);
    await fill(room, [1, 2, 3, 4]);
    await becomes(() => fast.log, [1, 2, 3, 4]);
    fast.unsubscribe();
    open();
    await becomes(() => slow.log, [1, 2, 3]);
    await fill(room, [5]);
    assert.deepEqual((await visit(t, storage, room)).log, [5]);
  });

  it("needs the option user for a guest", async (t) => {
    const guest = { getToken: undefined, storage: memoryStorage() };
    await failsWith(follow((await user(t, guest)).client, unique(), { persist: "inbox" }), "invalid");
    await follow((await user(t, { ...guest, user: "kiosk" })).client, unique(), { persist: "inbox" });
    assert.equal(guest.storage.items.size, 1);
  });
});

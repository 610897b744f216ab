// Events that a client cannot get: dropped, unreadable, or undone by a restore.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { rmSync } from "node:fs";
import { it } from "node:test";
import { promisify } from "node:util";
import { becomes, codesOf, dataOf, fail, follow, gate, memoryStorage, NO_RECOVERY, range, serially, startFixture, unique, until, watch } from "./fixture.mjs";

const { cluster, user, fill, history } = await startFixture({ settings: { retention_count: 20 } });

/** Publishes more events than the node retains. The last one is 39. */
async function lose(room) {
  await fill(room, range(0, 40));
  await until(async () => (await history(room)).length <= 20);
}

serially("a gap", () => {
  it("precedes the retained events, which wait until onGap succeeds", async (t) => {
    const [storage, room, { open, opened }] = [memoryStorage(), unique(), gate()];
    const ada = await user(t, { storage });
    const attempts = [fail, async () => fail(), () => opened];
    const seen = await follow(ada.client, room, { persist: "inbox", onGap: () => attempts.shift()() });
    const position = [...storage.items];
    await ada.offline(() => lose(room));
    await until(() => !attempts.length);
    const retained = await history(room);
    await ada.client.publish(room, "n", "live");
    assert.deepEqual([seen.events, [...storage.items]], [[], position]);
    open();
    await becomes(() => seen.log, ["gap", "gap", "gap", ...retained, "live"]);
    assert.deepEqual(seen.gaps, Array(3).fill({ rooms: [room] }));
    assert.deepEqual(codesOf(ada), ["callback_failed", "callback_failed"]);
    assert.equal((await seen.loadOlder()).complete, false);
  });

  it("is reported again to the next page if onGap has never succeeded", async (t) => {
    const [ada, room] = [await user(t, { storage: memoryStorage() }), unique()];
    const first = await follow(ada.client, room, { persist: "inbox", onGap: fail });
    await ada.offline(() => lose(room));
    await until(() => first.gaps.length);
    ada.client.close();
    assert.deepEqual((await follow(ada.client, room, { persist: "inbox" })).log, ["gap", ...await history(room)]);
  });

  for (const [session, options, expected] of [["lost", NO_RECOVERY, ["gap", 2]], ["recovered", {}, [1, 2]]]) {
    it(`${session === "lost" ? "follows" : "does not follow"} a ${session} session without the permission history`, async (t) => {
      const [ada, room] = [await user(t, options), unique("live:")];
      const { log } = await follow(ada.client, room);
      await ada.offline(() => fill(room, [1]));
      await ada.client.publish(room, "n", 2);
      await becomes(() => log, expected);
    });
  }

  for (const [session, options, expected] of [["lost", NO_RECOVERY, ["gap", 3]], ["recovered", {}, [1, 2, 3]]]) {
    it(`${session === "lost" ? "replaces" : "does not replace"} the namespace's and the socket's events of a ${session} session`, async (t) => {
      const [log, gaps] = [[], []];
      const ada = await user(t, { ...options, onEvent: ({ data }) => log.push(data), onGap: (gap) => gaps.push(gap) && log.push("gap") });
      const { id } = await ada.connect();
      await ada.offline(async () => {
        await cluster.api("publish", { all: true, event: "n", args: [1] });
        await cluster.publish(id, "n", 2);
      });
      await cluster.publish((await ada.reaches("connected")).id, "n", 3);
      await becomes(() => [log, gaps, ada.errors], [expected, session === "lost" ? [{ rooms: [id] }] : [], []]);
    });
  }

  it("is an error for a client that has onEvent but no onGap", async (t) => {
    for (const [options, expected] of [[{ onEvent() {} }, ["gap"]], [{}, []]]) {
      const ada = await user(t, { ...NO_RECOVERY, ...options });
      await ada.connect();
      await ada.offline();
      await ada.reaches("connected");
      assert.deepEqual(codesOf(ada), expected);
    }
  });

  it("replaces a room store's list, which never shows a hole", async (t) => {
    const [ada, room] = [await user(t), unique()];
    await fill(room, [1]);
    const store = await watch(ada.client.room(room, { last: 2 }));
    await ada.offline(() => lose(room));
    await becomes(() => dataOf(store.get()), [38, 39]);
    await store.loadOlder(1);
    assert.deepEqual([...new Set(store.states.map((state) => dataOf(state).join()))], ["", "1", "38,39", "37,38,39"]);
    assert.deepEqual([store.get().gap, store.get().ready, ada.sent("leave")], [{ rooms: [room] }, true, []]);
  });

  it("is set in a store whose list lacks events between others, without a reload", async (t) => {
    // In a namespace that is already full, the first events would be dropped too.
    const { user, history } = await startFixture({ settings: { retention_count: 40 } });
    const [reader, talkative, room] = [await user(t), await user(t), unique()];
    // The node drops the events of the busiest publisher first.
    for (const number of range(0, 80)) await (number < 3 ? reader : talkative).client.publish(room, "n", number);
    const retained = await history(room);
    const consecutive = retained.findLastIndex((number, index) => number !== retained[index - 1] + 1);
    assert.ok(consecutive > 1, `${retained} has no hole`);
    const open = (last) => watch(reader.client.room(room, { last }));
    for (const last of [retained.length - 1, 100]) {
      const before = reader.sent("history").length;
      const state = (await open(last)).get();
      assert.deepEqual([dataOf(state), state.gap], [retained.slice(-last), { rooms: [room] }]);
      assert.ok(reader.sent("history").length <= before + 3);
    }
    const store = await open(retained.length - consecutive);
    assert.equal(store.get().gap, undefined);
    await store.loadOlder();
    assert.deepEqual([dataOf(store.get()), store.get().gap], [retained, { rooms: [room] }]);
  });

  it("follows a restore from a backup, for open and for stored subscriptions", async (t) => {
    const [ada, room, [node]] = [await user(t, { storage: memoryStorage() }), unique(), cluster.nodes];
    const run = (...args) => promisify(execFile)(cluster.binary, args, { cwd: cluster.dir });
    const open = await follow(ada.client, room);
    const stored = await follow(ada.client, room, { persist: "inbox" });
    const store = await watch(ada.client.room(room, { last: 10 }));
    const presence = await watch(ada.client.presence(room));
    await fill(room, ["saved"]);
    await run("backup", "--api", node.api, "--token-file", "api-tokens", "--to", "backup");
    for (const value of range(0, 3)) await fill(room, [value]);
    await becomes(() => stored.log.at(-1), 2);
    stored.unsubscribe();
    await ada.offline(async () => {
      await node.kill();
      rmSync(node.dataDir, { recursive: true });
      await run("restore", "--from", "backup", ...node.identity);
      await cluster.start();
      await fill(room, ["restored"]);
    });
    await ada.client.publish(room, "n", "live");
    await becomes(() => open.log, ["saved", ...range(0, 3), "gap", "restored", "live"]);
    await becomes(() => dataOf(store.get()), ["saved", "restored", "live"]);
    await becomes(() => presence.get().members.filter(({ state }) => state === "connected").map(({ id }) => id), [ada.client.state.get().id]);
    assert.deepEqual((await follow(ada.client, room, { persist: "inbox" })).log, ["gap", "restored", "live"]);
  });

  it("drops an event that is deleted after a restore has changed its ID", async (t) => {
    const [ada, room, [node], deleted] = [await user(t), unique(), cluster.nodes, []];
    const run = (...args) => promisify(execFile)(cluster.binary, args, { cwd: cluster.dir });
    await follow(ada.client, room, { onDelete: ({ id }) => deleted.push(id) });
    const store = await watch(ada.client.room(room));
    const { id } = await ada.client.publish(room, "n", "spam");
    await becomes(() => dataOf(store.get()), ["spam"]);
    await run("backup", "--api", node.api, "--token-file", "api-tokens", "--to", "later-backup");
    await ada.offline(async () => {
      await node.kill();
      rmSync(node.dataDir, { recursive: true });
      await run("restore", "--from", "later-backup", ...node.identity);
      await cluster.start();
    });
    await ada.client.publish(room, "n", "kept");
    await cluster.api("delete-event", { offset: id });
    await becomes(() => [dataOf(store.get()), store.get().gap, deleted.length, deleted[1]], [["kept"], undefined, 2, id]);
  });
});

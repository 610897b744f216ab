// The room store and the presence store.
import assert from "node:assert/strict";
import { it } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { becomes, codesOf, concurrently, dataOf, fail, follow, NO_RECOVERY, range, startFixture, unique, until, watch } from "./fixture.mjs";

const { cluster, user, fill, hasMembers } = await startFixture();

concurrently("a room store", () => {
  /** An unstored event that the node does not drop. */
  const signal = (room, name, data) => cluster.publish(room, name, data, { class: "transient", key: undefined });

  for (const [source, options] of [["the history", NO_RECOVERY], ["a recovered session", {}]]) {
    it(`notifies its listener of many events at once, if they come from ${source}`, async (t) => {
      const [ada, room] = [await user(t, options), unique()];
      const store = await watch(ada.client.room(room));
      await ada.offline(() => fill(room, range(0, 1000)));
      await until(() => store.states.at(-1).events.length === 1000);
      assert.ok(store.states.length < 200, `${store.states.length} calls`);
    });
  }

  it("drops its oldest events, and loadOlder returns exactly those", async (t) => {
    const [{ client }, room] = [await user(t), unique()];
    const store = await watch(client.room(room, { last: 2, eventsMax: 3 }));
    const first = store.get();
    await fill(room, range(0, 8));
    await becomes(() => [dataOf(store.get()), store.get().hasOlder], [[5, 6, 7], true]);
    await Promise.all([store.loadOlder(2), store.loadOlder(2)]);
    await fill(room, [8]);
    await becomes(() => dataOf(store.get()), range(4, 9));
    await store.loadOlder();
    assert.deepEqual([dataOf(store.get()), store.get().hasOlder], [range(0, 9), false]);
    assert.deepEqual([first.events, first.hasOlder], [[], false]);
  });

  it("has no hole if events arrive during loadOlder", async (t) => {
    const [ada, room] = [await user(t), unique()];
    await fill(room, range(0, 4));
    const store = await watch(ada.client.room(room, { last: 2, eventsMax: 2 }));
    await ada.offline(() => {
      store.loadOlder(2);
      assert.ok(store.get().loadingOlder);
      return fill(room, range(4, 9));
    });
    await until(() => !store.get().loadingOlder && dataOf(store.get()).includes(8));
    for (const list of store.states.map(dataOf)) assert.deepEqual(list, range(list[0], list[0] + list.length));
  });

  it("shows a failed loadOlder, and continues", async (t) => {
    const [{ client }, room] = [await user(t), unique("live:")];
    const store = await watch(client.room(room));
    await store.loadOlder();
    assert.deepEqual([store.get().error.code, store.get().loadingOlder], ["forbidden", false]);
    await fill(room, [1]);
    await becomes(() => dataOf(store.get()), [1]);
  });

  it("shows a signal to the other sockets until its sender's next event", async (t) => {
    const [ada, bob, room] = [await user(t), await user(t), unique()];
    const [own, other] = [await watch(ada.client.room(room)), await watch(bob.client.room(room))];
    const shown = await until(() => other.get().signals[0] ?? ada.client.signal(room, "typing"));
    assert.deepEqual([shown.name, shown.args, shown.sender.identity], ["typing", [], ada.sub]);
    await ada.client.publish(unique(), "fence");
    await ada.client.publish(room, "n", 1);
    assert.deepEqual((await until(() => other.states.find(({ events }) => events.length))).signals, []);
    assert.ok(own.states.every(({ signals }) => !signals.length));
  });

  it("replaces, limits and expires signals", async (t) => {
    const [{ client }, room] = [await user(t), unique()];
    const store = await watch(client.room(room));
    const showing = (value) => until(() => store.states.find(({ signals }) => signals.at(-1)?.data === value));
    for (const value of ["old", "new"]) await signal(room, "typing", value);
    assert.equal((await showing("new")).signals.length, 1);
    for (const value of range(0, 110)) await signal(room, `name${value}`, value);
    await showing(109);
    await becomes(() => store.get().signals, []);
    assert.ok(store.states.every(({ signals, events }) => signals.length <= 100 && !events.length));
  });

  it("is in the room while it has a listener, and isolates a failing one", async (t) => {
    const [ada, room] = [await user(t), unique()];
    const store = ada.client.room(room, { last: 5 });
    await ada.connect();
    const stopFailing = store.subscribe(fail);
    const { stop, states } = await watch(store);
    stopFailing();
    stopFailing();
    await fill(room, [1]);
    await becomes(() => dataOf(states.at(-1)), [1]);
    assert.deepEqual([ada.sent("join").length, ada.errors[0].code], [1, "callback_failed"]);
    stop();
    await hasMembers(room, 0);
    assert.deepEqual(dataOf(store.get()), []);
    assert.deepEqual(dataOf((await watch(store)).get()), [1]);
  });
});

concurrently("presence", () => {
  it("shows a user's newest status, also to a later watcher", async (t) => {
    const [sub, room] = [unique("user"), unique()];
    const tabs = [await user(t, { sub }), await user(t, { sub })];
    const [store] = await Promise.all(tabs.map(({ client }) => watch(client.presence(room))));
    const statusIn = (list) => list.get().users.find(({ identity }) => identity === sub).status;
    for (const [index, status] of [[0, "online"], [1, "busy"], [0, "online"], [1, "away"]]) {
      tabs[index].client.setStatus(status);
      await becomes(() => statusIn(store), status);
      assert.equal(statusIn(await watch((await user(t)).client.presence(room))), status);
    }
  });

  it("keeps a user's newest status after an older tab has lost its session", async (t) => {
    const [sub, room] = [unique("user"), unique()];
    const [older, newer] = [await user(t, { ...NO_RECOVERY, sub }), await user(t, { sub })];
    const [, store] = await Promise.all([older, newer].map(({ client }) => watch(client.presence(room))));
    const statuses = () => store.get().users[0].sockets.map(({ status }) => status);
    older.client.setStatus("lunch");
    await becomes(statuses, ["lunch", undefined]);
    // The age omits the latency of the repeated request, which must be shorter than this.
    await sleep(2000);
    newer.client.setStatus("working");
    await becomes(statuses, ["working", "lunch"]);
    await older.offline(() => becomes(statuses, ["working"]));
    await becomes(statuses, ["working", "lunch"]);
  });

  const statusOf = (store, { client }) => store.get().members.find(({ id }) => id === client.state.get().id)?.status;

  it("shows a list of several pages only when it is complete, while members change", async (t) => {
    const room = unique();
    // A page ends after 256 KiB.
    const crowd = await Promise.all(range(0, 80).map(() => user(t, { claims: { data: "x".repeat(4000) } })));
    await Promise.all(crowd.map(({ client }) => follow(client, room)));
    const ada = await user(t);
    const loading = watch(ada.client.presence(room));
    await until(() => ada.sent("presence").some(([, { page }]) => page));
    for (const { client } of crowd.splice(0, 5)) client.close();
    const store = await loading;
    await becomes(() => store.get().members.map(({ identity }) => identity), [ada, ...crowd].map(({ sub }) => sub).sort());
    assert.ok(store.states.every(({ ready, members }) => (ready ? members.length >= 76 : !members.length)));
  });

  it("shares one subscription among a room's watchers, and can restart at once", async (t) => {
    const [ada, bob, room] = [await user(t), await user(t), unique()];
    const [first, second] = [await watch(ada.client.presence(room)), await watch(ada.client.presence(room))];
    first.stop();
    await follow(bob.client, room);
    await becomes(() => second.get().members.length, 2);
    assert.equal(ada.sent("presence").length, 1);
    second.stop();
    const third = await watch(ada.client.presence(room));
    bob.client.close();
    await becomes(() => third.get().members.length, 1);
    third.stop();
    await hasMembers(room, 0);
    assert.deepEqual(ada.sent("presence").at(-1), [room, { end: true }]);
  });

  it("merges a user's sockets but not guests, and prefers a connected socket with a status", async (t) => {
    const room = unique();
    const all = await Promise.all([{ sub: "ada" }, { sub: "ada" }, { getToken: undefined }, { getToken: () => null }].map((options) => user(t, options)));
    const [store] = await Promise.all(all.map(({ client }) => watch(client.presence(room))));
    const shows = (status, states) => becomes(
      () => store.get().users.map((one) => [one.identity, one.status, one.sockets.map(({ state }) => state).join()]),
      [[null, undefined, "connected"], [null, undefined, "connected"], ["ada", status, states]],
    );
    all[1].client.setStatus(false);
    await shows(false, "connected,connected");
    await all[1].offline(() => shows(undefined, "connected,away"));
    await shows(false, "connected,connected");
    all[1].client.setStatus(null);
    await shows(undefined, "connected,connected");
  });

  const disturbances = {
    "": () => {},
    ", although its object has changed": (_, status) => (status.mood = "changed"),
    ", although a later one is rejected": (client) => client.setStatus("x".repeat(2000)),
  };
  for (const [name, disturb] of Object.entries(disturbances)) {
    it(`restores the status after a lost session${name}`, async (t) => {
      const [ada, status] = [await user(t, NO_RECOVERY), { mood: "busy" }];
      ada.client.setStatus("replaced");
      ada.client.setStatus(status);
      const store = await watch(ada.client.presence(unique()));
      await becomes(() => statusOf(store, ada), { mood: "busy" });
      await ada.offline(() => disturb(ada.client, status));
      await becomes(() => [statusOf(store, ada), store.get().members.length], [{ mood: "busy" }, 1]);
    });
  }

  it("reports a rejected status", async (t) => {
    const ada = await user(t);
    ada.client.setStatus(new Uint8Array(1));
    await becomes(() => codesOf(ada), ["invalid"]);
  });

  it("fails without the permission, and leaves the room", async (t) => {
    const [{ client }, room] = [await user(t), unique("live:")];
    assert.equal((await watch(client.presence(room))).get().error.code, "forbidden");
    await hasMembers(room, 0);
  });
});

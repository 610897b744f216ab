// Deletions, events on behalf of a user, and rooms that the server assigns.
import assert from "node:assert/strict";
import { it } from "node:test";
import { ServerClient } from "@roomcast/client/server";
import { becomes, concurrently, dataOf, failsWith, follow, memoryStorage, NO_RECOVERY, range, startFixture, unique, until, watch } from "./fixture.mjs";

const { cluster, user, hasMembers } = await startFixture();
const url = `http://${cluster.nodes[0].api}`;
const server = new ServerClient({ url, token: cluster.apiToken });
const fill = async (room, values) => (await Promise.all(values.map((value) => server.publish(room, "n", value)))).map(({ id }) => id);

concurrently("a deletion", () => {
  for (const [situation, options, run] of [
    ["is connected", {}, (_, action) => action()],
    ["recovers its session", {}, (ada, action) => ada.offline(action)],
    ["loses its session", NO_RECOVERY, (ada, action) => ada.offline(action)],
  ]) {
    it(`reaches the store of a client that ${situation}`, async (t) => {
      const [ada, room] = [await user(t, options), unique()];
      const [, spam] = await fill(room, range(0, 3));
      const store = await watch(ada.client.room(room, { last: 10 }));
      await run(ada, async () => assert.equal(await server.deleteEvent(spam), true));
      await becomes(() => [dataOf(store.get()), store.get().gap], [[0, 2], undefined]);
    });
  }

  it("reaches a later page with a stored position, once and in order", async (t) => {
    const [{ client }, room, log] = [await user(t, { storage: memoryStorage() }), unique(), []];
    const options = { persist: "p", onEvent: ({ data }) => log.push(data), onDelete: (deletion) => log.push(deletion) };
    const first = await follow(client, room, options);
    const [id] = await fill([room, unique()], [1]);
    await becomes(() => log, [1]);
    first.unsubscribe();
    await Promise.all([server.deleteEvent(id), server.deleteEvent(id)]);
    await fill(room, [2]);
    await follow(client, room, options);
    assert.deepEqual(log, [1, { id, rooms: [room] }, 2]);
  });

  it("reaches a publisher that has excluded itself, and the receiver of a private event", async (t) => {
    const [deletions, room] = [[], unique()];
    const ada = await user(t, { onDelete: ({ id }) => deletions.push(id), onEvent() {} });
    const { id: socket } = await ada.connect();
    await follow(ada.client, room, { onDelete: ({ id }) => deletions.push(id) });
    const ids = [(await ada.client.publish(room, "n", 1, { except: [socket] })).id, ...(await fill(socket, [2]))];
    for (const id of ids) await server.deleteEvent(id);
    await becomes(() => deletions, ids);
  });

  it("does not count toward last or loadOlder, and needs no further request", async (t) => {
    const [ada, room] = [await user(t), unique()];
    await fill(room, range(0, 3));
    await Promise.all((await fill(room, range(3, 103))).map((id) => server.deleteEvent(id)));
    const store = await watch(ada.client.room(room, { last: 1 }));
    assert.deepEqual([dataOf(store.get()), store.get().hasOlder], [[2], true]);
    assert.deepEqual([ada.sent("history").length, dataOf(await server.history(room, { last: 2 }))], [1, [1, 2]]);
    await store.loadOlder(5);
    assert.deepEqual([dataOf(store.get()), store.get().hasOlder], [[0, 1, 2], false]);
  });

  it("removes the event from a page that arrives after the notice", async (t) => {
    const [ada, room] = [await user(t), unique()];
    const [spam] = await fill(room, range(0, 3));
    const store = await watch(ada.client.room(room, { last: 1 }));
    const held = (ada.wire.held = []);
    const loaded = store.loadOlder();
    await until(() => held.length === 1);
    await server.deleteEvent(spam);
    await until(() => held.length === 2);
    ada.wire.held = undefined;
    for (const deliver of held.reverse()) deliver();
    await loaded;
    assert.deepEqual(dataOf(store.get()), [1, 2]);
  });

  it("cannot be forged by a client", async (t) => {
    const [{ client }, room] = [await user(t), unique()];
    const store = await watch(client.room(room));
    const [offset] = await fill(room, [1]);
    await failsWith(client.publish(room, "roomcast:deleted", { offset }), "forbidden");
    await fill(room, [2]);
    await becomes(() => dataOf(store.get()), [1, 2]);
  });

  it("is separate from the events in the server's history and follow", async () => {
    const [room, log] = [unique(), []];
    const [first, spam] = await fill(room, [1, 2]);
    await server.deleteEvent(spam);
    await fill(room, [3]);
    const page = await server.history(room);
    assert.deepEqual([dataOf(page), page.deletions], [[1, 3], [{ id: spam, rooms: [room] }]]);
    const events = server.follow(room, { after: first, onDelete: ({ id }) => log.push(id) });
    assert.deepEqual([(await events.next()).value.data, log], [3, [spam]]);
    await events.return();
    assert.deepEqual([await server.event(spam), await server.of("/other").deleteEvent(first)], [null, false]);
    await failsWith(new ServerClient({ url: `${url}/wrong`, token: cluster.apiToken }).deleteEvent(first), "not_found");
  });
});

concurrently("an event on behalf of a user", () => {
  it("fails alone if a node rejects the whole batch", async () => {
    const headers = { "roomcast-version": "0.5" };
    const rejection = () => Response.json({ ok: false, error: { code: "invalid", message: "unknown field `sender`" } }, { status: 400, headers });
    const rejecting = async (url, init) => (init.body.includes('"sender"') ? rejection() : fetch(url, init));
    const [room, other] = [unique(), new ServerClient({ url, token: cluster.apiToken, fetch: rejecting })];
    const results = await Promise.allSettled([{}, { sender: { identity: "ada" } }, {}].map((options, value) => other.publish(room, "n", value, options)));
    assert.deepEqual(results.map(({ reason }) => reason?.code), [undefined, "invalid", undefined]);
    assert.deepEqual(dataOf(await server.history(room)), [0, 2]);
  });

  it("has that sender and the server's origin, and ends the user's signals", async (t) => {
    const [ada, bob, room] = [await user(t), await user(t), unique()];
    const store = await watch(ada.client.room(room));
    await bob.connect();
    await until(() => bob.client.signal(room, "typing") ?? store.get().signals.length);
    const sender = { identity: bob.sub, data: { name: "Bob" } };
    const { id } = await server.publish(room, "n", 1, { sender });
    const [event] = await until(() => store.get().events.length && store.get().events);
    assert.deepEqual([event.origin, event.sender], ["server", { id: "", ...sender }]);
    assert.deepEqual(await server.event(id), event);
  });
});

concurrently("a room that the server has assigned", () => {
  it("can be subscribed to, and is not left by an early or a failed subscription", async (t) => {
    const [ada, room] = [await user(t), unique("order:")];
    const { id } = await ada.connect();
    assert.equal((await watch(ada.client.room(room))).get().error.code, "forbidden");
    await cluster.api("sockets-join", { rooms: [id], join: [room] });
    const early = ada.client.subscribe(room, { onEvent() {}, onGap() {} });
    await until(() => ada.sent("join").length === 2);
    early.unsubscribe();
    const seen = await follow(ada.client, room);
    await fill(room, [1]);
    await becomes(() => seen.log, [1]);
    seen.unsubscribe();
    await follow(ada.client, unique());
    assert.deepEqual(ada.sent("leave"), []);
    await hasMembers(room, 1);
  });
});

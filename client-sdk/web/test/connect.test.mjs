// Rooms that the client names in its connect.
import assert from "node:assert/strict";
import { it } from "node:test";
import "@roomcast/client/dist/roomcast.min.js";
import { becomes, codesOf, concurrently, follow, NO_RECOVERY, range, record, startFixture, unique, watch } from "./fixture.mjs";

const { cluster, user, fill, hasMembers } = await startFixture({ settings: { event_bytes_max: "1KiB" } });

concurrently("a connect", () => {
  it("replaces the joins of all subscriptions, also after a lost session", async (t) => {
    const [ada, a, b] = [await user(t), unique(), unique()];
    await fill(a, [0, 1]);
    const [both, live, members] = await Promise.all([follow(ada.client, [a, b], { last: 1 }), follow(ada.client, a), watch(ada.client.presence(a))]);
    await ada.offline(async () => {
      await cluster.api("disconnect-sockets", { rooms: [a] });
      await fill(b, [2]);
      await fill(a, [3]);
    });
    await ada.client.publish([a, b], "n", 4);
    await becomes(() => [both.log, live.log], [[1, 2, 3, 4], [3, 4]]);
    await becomes(() => members.get().members.map(({ id }) => id), [ada.client.state.get().id]);
    assert.deepEqual((await live.loadOlder()).events.map(({ data }) => data), [0, 1]);
    assert.deepEqual(ada.sent("join"), []);
  });

  it("is followed by a leave and a join for the subscriptions that have ended and started since", async (t) => {
    const [ada, room, other] = [await user(t), unique(), unique()];
    const [early, ended] = [record(ada.client, room), record(ada.client, other)];
    let late;
    await ada.duringConnect(async () => {
      await fill(room, [1]);
      ended.unsubscribe();
      late = record(ada.client, room);
    });
    await ada.client.publish(room, "n", 2);
    await becomes(() => [early.log, late.log], [[1, 2], [2]]);
    await hasMembers(other, 0);
  });

  it("leaves no room member behind if the client closes before the response", async (t) => {
    const [ada, room] = [await user(t), unique()];
    record(ada.client, room);
    await ada.duringConnect(() => hasMembers(room, 1).then(() => ada.client.close()));
    await hasMembers(room, 0);
  });

  it("leaves the error for a lost permission to a join", async (t) => {
    const [claims, room] = [{ teams: ["red"] }, unique()];
    const ada = await user(t, { claims, ...NO_RECOVERY });
    const seen = await follow(ada.client, [room, "team:red"]);
    claims.teams = [];
    await ada.offline();
    await becomes(() => codesOf(seen), ["forbidden"]);
    seen.unsubscribe();
    assert.deepEqual(ada.sent("join"), [["team:red"]]);
    await hasMembers(room, 0);
  });

  it("names no rooms if they exceed the largest message", async (t) => {
    const ada = await user(t);
    await follow(ada.client, range(0, 270).map(() => unique().padEnd(250, "x")));
    assert.deepEqual([ada.sent("join").length, ada.wire.connections], [270, 1]);
  });
});

it("the bundle defines its global", () => {
  for (const name of ["Client", "RoomcastError"]) assert.equal(typeof globalThis.Roomcast[name], "function");
});

// Lists of rooms, claims and tokens that change while a client lives.
import assert from "node:assert/strict";
import { it } from "node:test";
import { becomes, codesOf, concurrently, failsWith, follow, gate, memoryStorage, POLICY, range, startFixture, unique, until } from "./fixture.mjs";

const { cluster, user, fill, history } = await startFixture({ policy: `${POLICY}"desk:{teams}" = "publish"\n` });

concurrently("a changed list of rooms", () => {
  it("skips no event of the remaining rooms, and starts a new room with its last events", async (t) => {
    const [ada, kept, removed, added] = [await user(t), unique(), unique(), unique()];
    const seen = await follow(ada.client, [kept, removed], { last: 1 });
    await ada.offline(async () => {
      await fill(added, ["too old", "last"]);
      await fill(kept, [1]);
      await fill(removed, ["removed"]);
      await cluster.publish([kept, added], "n", "both");
      seen.setRooms([kept, added]);
    });
    await fill(added, [2]);
    await becomes(() => seen.log.filter((data) => data !== "last"), [1, "both", 2]);
    assert.ok(!ada.sent("leave").flat().includes(kept));
  });

  it("waits for the running handler, and repeats no event", async (t) => {
    const [{ client }, kept, added, { open, opened }] = [await user(t), unique(), unique(), gate()];
    let running = 0;
    const onEvent = async () => {
      assert.equal(++running, 1);
      await opened;
      running--;
    };
    const seen = await follow(client, kept, { onEvent });
    await fill(kept, [1, 2]);
    await until(() => running);
    seen.setRooms([kept, added]);
    await client.publish(added, "n", 3);
    assert.deepEqual(seen.log, [1]);
    open();
    await seen.ready;
    await becomes(() => seen.log, [1, 2, 3]);
  });

  it("repeats no event if a handler changes it", async (t) => {
    const [{ client }, kept] = [await user(t), unique()];
    const seen = await follow(client, kept, { onEvent: async () => await seen.setRooms([kept, unique()]) ?? client.publish(unique(), "n") });
    await fill(kept, [1, 2]);
    await becomes(() => seen.log, [1, 2]);
  });

  it("stores the position of a room that is removed during its handler", async (t) => {
    const [{ client }, kept, removed] = [await user(t, { storage: memoryStorage() }), unique(), unique()];
    const seen = await follow(client, [kept, removed], { persist: "unread", onEvent: ({ data }) => data === 1 && seen.setRooms(kept) });
    await fill(removed, [1, 2]);
    await until(() => seen.log.length);
    seen.setRooms([kept, removed]);
    await seen.ready;
    assert.deepEqual(seen.log, [1, 2]);
  });

  it("continues after the removal from one room has ended the subscription", async (t) => {
    const [{ client }, kept, removed] = [await user(t), unique(), unique()];
    const seen = await follow(client, [kept, removed]);
    await cluster.api("sockets-leave", { rooms: [kept], leave: [removed] });
    await becomes(() => codesOf(seen), ["removed"]);
    await fill(kept, [1]);
    seen.setRooms(kept);
    await seen.ready;
    assert.deepEqual(seen.log, [1]);
  });

  it("is a gap in a remaining room without the permission history", async (t) => {
    const [{ client }, kept] = [await user(t), unique("live:")];
    const seen = await follow(client, kept);
    seen.setRooms([kept, unique("live:")]);
    await seen.ready;
    assert.deepEqual(seen.gaps, [{ rooms: [kept] }]);
  });

  it("does not restart a subscription after unsubscribe", async (t) => {
    const ada = await user(t);
    const seen = await follow(ada.client, unique());
    seen.unsubscribe();
    seen.setRooms(unique());
    await ada.client.publish(unique(), "n");
    assert.deepEqual(ada.sent("join"), []);
  });

  it("continues each room at its own stored position", async (t) => {
    const [{ client }, a, b] = [await user(t, { storage: memoryStorage() }), unique(), unique()];
    const visit = async (rooms) => {
      const seen = await follow(client, rooms, { persist: "unread" });
      seen.unsubscribe();
      return seen.events.map((event) => [event.data, ...event.rooms]);
    };
    await fill(b, ["before the first visit"]);
    await visit([a]);
    await fill(a, [1]);
    assert.deepEqual(await visit([a, b]), [[1, a]]);
    await cluster.publish([a, b], "n", 2);
    assert.deepEqual(await visit([a]), [[2, a]]);
    await fill(a, [3]);
    assert.deepEqual(await visit([a, b]), [[2, b], [3, a]]);
    assert.deepEqual(await visit([a, b]), []);
  });
});

concurrently("new claims", () => {
  for (const [what, forRoom] of [["ignores the room", (token) => token], ["denies the room", () => null]]) {
    it(`open a room with one renewal, if getToken ${what}`, async (t) => {
      const [teams, sub, names] = [[], unique("user"), range(0, 3).map(() => unique("t"))];
      const login = () => cluster.token({ sub, teams });
      const ada = await user(t, { getToken: ({ room }) => (room ? forRoom(login()) : login()) });
      await ada.connect();
      await failsWith(follow(ada.client, `team:${names[0]}`), "forbidden");
      teams.push(...names);
      await follow(ada.client, names.map((name) => `team:${name}`));
      assert.deepEqual([ada.sent("token").length, ada.wire.connections], [1, 1]);
    });
  }

  it("allow a publish, which keeps its place", async (t) => {
    const [claims, team] = [{ teams: [] }, unique("t")];
    const ada = await user(t, { claims });
    await ada.connect();
    claims.teams = [team];
    await Promise.all(range(0, 3).map((number) => ada.client.publish(`desk:${team}`, "n", number)));
    assert.deepEqual(await history(`desk:${team}`), [0, 1, 2]);
  });
});

concurrently("an expired token", () => {
  it("is replaced by a call that bypasses the cache", async (t) => {
    const ada = await user(t, { getToken: ({ bypassCache }) => cluster.token({ sub: "cached" }, bypassCache ? 3600 : -100) });
    await ada.connect();
    assert.deepEqual([ada.wire.connections, ada.errors], [2, []]);
  });

  it("is reported once, and retried until a valid one arrives", async (t) => {
    const ada = await user(t, { getToken: () => cluster.token({ sub: "late" }, ada.wire.connections < 4 ? -100 : 3600) });
    const connected = ada.connect();
    await until(() => ada.client.state.get().error?.code === "token_expired");
    await connected;
    assert.deepEqual(codesOf(ada), ["token_expired"]);
  });
});

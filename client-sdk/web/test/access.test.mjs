// Tokens, permissions, and the states and final errors of a connection.
import assert from "node:assert/strict";
import { it } from "node:test";
import { becomes, codesOf, concurrently, failsWith, follow, POLICY, range, record, serially, startFixture, unique, until, watch } from "./fixture.mjs";

const { cluster, user, fill } = await startFixture({ policy: `${POLICY}["/closing"]\n["/staff"]\nconnect = false\n`, settings: { sessions_per_identity_max: 1 } });

const renew = ({ sub }) => cluster.api("renew-tokens", { identity: sub });
const grant = (room) => room && { room_grant: { room, allow: "history" } };

/** Checks that a final error is reported once, and reaches current and later uses. */
async function assertFailed(ada, subscription, code) {
  const { client } = ada;
  assert.equal((await ada.reaches("failed")).error.code, code);
  await failsWith(client.publish("open:a", "n"), code);
  await failsWith(client.call("n"), code);
  await failsWith(follow(client, "open:a"), code);
  for (const store of [client.room("open:a"), client.presence("open:a")]) assert.equal((await watch(store)).get().error.code, code);
  assert.deepEqual([codesOf(ada), codesOf(subscription)], [[code], [code]]);
  await until(() => !ada.proxy.pairs.size);
  client.close();
  assert.deepEqual(client.state.get(), { status: "idle" });
}

concurrently("a client", () => {
  for (const [code, options] of Object.entries({
    token_invalid: { claims: { aud: "other" } },
    token_missing: { namespace: "/staff", getToken: () => null },
    forbidden: { namespace: "/staff" },
  })) {
    it(`fails to connect with ${code}`, async (t) => {
      const ada = await user(t, options);
      await assertFailed(ada, record(ada.client, unique()), code);
    });
  }

  const same = (token) => token;
  const foreign = () => cluster.token({ sub: unique("other") });
  for (const [code, cause, nextToken, act] of [
    ["token_revoked", "a revocation", same, ({ sub }) => cluster.api("revoke", { identity: sub })],
    ["token_revoked", "a revocation without a new token", () => null, ({ sub }) => cluster.api("revoke", { identity: sub })],
    ["server_disconnect", "disconnect-sockets", same, ({ client }) => cluster.api("disconnect-sockets", { rooms: [client.state.get().id] })],
    ["too_many_sessions", "a newer session", same, async ({ sub }, t) => (await user(t, { sub })).connect()],
    ["user_changed", "a reconnect", foreign, ({ proxy }) => proxy.cut()],
    ["user_changed", "a renewal", foreign, renew],
    ["token_missing", "a reconnect", () => null, ({ proxy }) => proxy.cut()],
    ["token_missing", "a renewal", () => null, renew],
  ]) {
    it(`fails with ${code} after ${cause}, and connects again after close`, async (t) => {
      const ada = await user(t, { getToken: () => token });
      let token = cluster.token({ sub: ada.sub });
      const seen = await follow(ada.client, unique());
      token = nextToken(token);
      await act(ada, t);
      await assertFailed(ada, seen, code);
      token = foreign();
      await ada.connect();
    });
  }

  it("fails with namespace_closed", async (t) => {
    const ada = await user(t, { namespace: "/closing", claims: { rooms: { "/closing": { a: "join" } } } });
    const seen = await follow(ada.client, "a");
    await cluster.api("close-namespaces", { namespaces: ["/closing"] });
    await assertFailed(ada, seen, "namespace_closed");
  });

  it("passes through each state", async (t) => {
    const [ada, states] = [await user(t), []];
    ada.client.state.subscribe(({ status }) => status === states.at(-1) || states.push(status));
    const { id } = await ada.connect();
    await ada.offline(() => assert.equal(ada.client.state.get().error.code, "unavailable"));
    assert.deepEqual(await ada.reaches("connected"), { status: "connected", id });
    ada.client.close();
    assert.deepEqual([states, ada.errors], [["idle", "connecting", "connected", "reconnecting", "connected", "idle"], []]);
  });

  it("never publishes a pending event as another user", async (t) => {
    const [claims, room] = [{}, unique()];
    const ada = await user(t, { claims });
    await ada.connect();
    await ada.offline(() => {
      claims.sub = unique("other");
      return failsWith(ada.client.publish(room, "n", 1), "user_changed");
    });
    assert.deepEqual(ada.sent("publish"), []);
  });

  it("survives a token from the second of its revocation, and misses no event", async (t) => {
    const [stale, room] = [[], unique()];
    const ada = await user(t, { getToken: () => stale.pop() ?? cluster.token({ sub: ada.sub }) });
    const { log } = await follow(ada.client, room);
    stale.push(cluster.token({ sub: ada.sub }));
    await cluster.api("revoke", { identity: ada.sub });
    await fill(room, [1]);
    await until(() => ada.wire.connections >= 3);
    await ada.client.publish(room, "n", 2);
    await becomes(() => [log, ada.errors], [[1, 2], []]);
  });

  it("gets new claims after renew-tokens, without a reconnect", async (t) => {
    const claims = { teams: ["red"] };
    const ada = await user(t, { claims });
    const red = await follow(ada.client, "team:red");
    claims.teams = ["blue"];
    await renew(ada);
    await becomes(() => codesOf(red), ["forbidden"]);
    await follow(ada.client, "team:blue");
    assert.equal(ada.wire.connections, 1);
  });

  it("keeps its token if a renewal is rejected", async (t) => {
    const claims = {};
    const ada = await user(t, { claims });
    await ada.connect();
    claims.aud = "other";
    await renew(ada);
    await becomes(() => codesOf(ada), ["token_invalid"]);
    await ada.client.publish(unique(), "n");
  });

  for (const garbage of ["<html>502</html>", "", "a.b.c", "undefined", { token: "a" }, 42, false]) {
    it(`calls getToken again after the result ${JSON.stringify(garbage)}`, async (t) => {
      const results = [garbage, `Bearer ${cluster.token({ sub: unique("zoë???>>>") })}\n`];
      const ada = await user(t, { getToken: async () => results.shift() });
      await ada.connect();
      assert.deepEqual([codesOf(ada), ada.wire.connections], [["callback_failed"], 1]);
    });
  }

  it("ends only the uses of a room from which it is removed, and may join again", async (t) => {
    const [{ client }, room, other] = [await user(t), unique(), unique()];
    const [both, kept] = [await follow(client, [room, other]), await follow(client, other)];
    const stores = [await watch(client.room(room)), await watch(client.presence(room))];
    await cluster.api("sockets-leave", { rooms: [room], leave: [room] });
    await becomes(() => [...codesOf(both), ...stores.map(({ get }) => get().error?.code)], Array(3).fill("removed"));
    await fill(other, [1]);
    await becomes(() => [kept.log, both.log], [[1], []]);
    assert.equal((await watch(client.presence(room))).get().members.length, 1);
  });

  it("receives the events before a removal that occurred while it was away", async (t) => {
    const [ada, room] = [await user(t), unique()];
    const seen = await follow(ada.client, room);
    await ada.offline(async () => {
      await fill(room, [1, 2]);
      await cluster.api("sockets-leave", { rooms: [room], leave: [room] });
      await fill(room, [3]);
    });
    await becomes(() => [seen.log, codesOf(seen)], [[1, 2], ["removed"]]);
  });

  it("skips no event of a room that it has lost in two ways while it was away", async (t) => {
    const [team, open] = [unique("t"), unique()];
    const [claims, room] = [{ teams: [team] }, `team:${team}`];
    const ada = await user(t, { claims });
    const seen = await follow(ada.client, [room, open]);
    await ada.offline(async () => {
      claims.teams = [];
      await fill(room, [1]);
      await fill(open, [2]);
      await cluster.api("sockets-leave", { rooms: [room], leave: [room] });
    });
    await until(() => seen.errors.length);
    claims.teams = [team];
    seen.setRooms([room, open]);
    await seen.ready;
    assert.deepEqual(seen.log.filter((item) => item !== "gap").sort(), [1, 2]);
  });

  it("adds a room token's permissions to those of the policy if needsRoomToken says so", async (t) => {
    const [room, other] = [unique("live:"), unique("live:")];
    const getToken = ({ room }) => cluster.token({ sub: ada.sub, ...grant(room) });
    const ada = await user(t, { getToken, needsRoomToken: (name) => name === room });
    await fill(room, [1]);
    assert.deepEqual((await follow(ada.client, room, { last: 1 })).log, [1]);
    await failsWith(follow(ada.client, other, { last: 1 }), "forbidden");
  });

  it("leaves only the rooms that its session is in after a reconnect", async (t) => {
    const [ada, room] = [await user(t), unique()];
    const joined = await follow(ada.client, room);
    await ada.offline(() => {
      for (const { unsubscribe } of [record(ada.client, unique()), joined]) unsubscribe();
    });
    await ada.client.publish(room, "n");
    assert.deepEqual(ada.sent("leave"), [[room]]);
  });

  it("replaces a revoked room token, until getToken returns none", async (t) => {
    const [room, ids] = [unique("dm:"), ["first", "second"]];
    const ada = await user(t, { getToken: ({ room }) => (room && !ids.length ? null : cluster.token({ sub: ada.sub, jti: room && ids[0], ...grant(room) })) });
    const seen = await follow(ada.client, room);
    await cluster.api("revoke", { token: ids.shift() });
    await fill(room, [1]);
    await until(() => ada.sent("join").filter(([, options]) => options?.token).length > 1);
    await fill(room, [2]);
    await becomes(() => seen.log, [1, 2]);
    await cluster.api("revoke", { token: ids.shift() });
    await becomes(() => codesOf(seen), ["forbidden"]);
    await ada.reaches("connected");
  });
});

serially("a wrong device clock", () => {
  for (const hours of [-25, 25]) {
    for (const moment of ["before", "after"]) {
      it(`does not disturb a room token if it moves by ${hours} hours ${moment} the connect`, async (t) => {
        const [sub, room, { now }] = [unique("user"), unique("dm:"), Date];
        const [login, token] = [cluster.token({ sub }), cluster.token({ sub, ...grant(room) })];
        const ada = await user(t, { getToken: ({ room }) => (room ? token : login) });
        if (moment === "after") await ada.connect();
        Date.now = () => now() + hours * 3_600_000;
        t.after(() => (Date.now = now));
        const { log, events } = await follow(ada.client, room);
        for (const value of range(0, 5)) {
          await fill(room, [value]);
          await becomes(() => log, range(0, value + 1));
        }
        assert.ok(Math.abs(events[0].at - now()) < 3_600_000);
        const joins = ada.sent("join").filter(([, options]) => options?.token).length;
        assert.ok(joins <= 2, `${joins} joins`);
      });
    }
  }
});

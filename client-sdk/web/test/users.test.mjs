// One client serves two users in turn, and the first user's clean-up runs after close.
import assert from "node:assert/strict";
import { it } from "node:test";
import { Client } from "@roomcast/client";
import { becomes, codesOf, concurrently, dataOf, fail, failsWith, follow, memoryStorage, POLICY, record, serially, startFixture, unique, until, watch } from "./fixture.mjs";

const policy = `${POLICY}["/staff"]\n"open:*" = "join publish history presence sender"\n`;
const { cluster, user, fill, history, hasMembers } = await startFixture({ policy, settings: { jwt_cookie: "jwt" } });
const ignore = () => {};

/** Creates a client whose first user is signed in. Only that user may read the room `secret`. */
async function page(t, credentials, { connects = true, ...options } = {}) {
  const [first, second, extraHeaders] = [unique("first"), unique("second"), {}];
  const login = { isDown: false };
  const signIn = (sub, team = sub) => {
    login.token = sub && cluster.token({ sub, teams: [team] });
    extraHeaders.cookie = sub ? `jwt=${login.token}` : "other=1";
  };
  const getToken = () => (login.isDown ? fail() : login.token);
  signIn(first);
  const own = credentials === "cookie" ? { getToken: undefined, socket: { extraHeaders } } : { getToken };
  const tab = await user(t, { ...own, ...options });
  if (connects) await tab.connect();
  return { ...tab, first, second, secret: `team:${first}`, signIn, login };
}

/** The public methods that connect a closed client. */
const uses = {
  subscribe: (client, room) => record(client, room).ready.catch(ignore),
  room: (client, room) => watch(client.room(room)),
  presence: (client, room) => watch(client.presence(room)),
  publish: (client, room) => client.publish(room, "n", 1).catch(ignore),
  call: (client, room) => client.call("join", room).catch(ignore),
  setStatus: (client, room) => client.setStatus(room),
  connect: (client) => client.connect(),
};

it("the table has every public method", () => {
  assert.deepEqual(new Set(Object.getOwnPropertyNames(Client.prototype)), new Set([...Object.keys(uses), "constructor", "close", "signal"]));
});

for (const credentials of ["token", "cookie"]) {
  concurrently(`with a ${credentials}`, () => {
    for (const [late, cleanUp] of Object.entries(uses)) {
      for (const [next, use] of Object.entries(uses)) {
        it(`the next user's ${next} inherits nothing from a late ${late}`, async (t) => {
          const [{ client, reaches, signIn, second, secret }, room] = [await page(t, credentials), unique()];
          client.close();
          await cleanUp(client, secret);
          const { id } = await reaches("connected");
          signIn(second);
          await use(client, room);
          await until(() => (client.state.get().id ?? id) !== id);
          assert.equal((await watch(client.room(secret))).get().error?.code, "forbidden");
          const { members } = (await watch(client.presence(room))).get();
          assert.deepEqual(members.map(({ identity, status }) => [identity, status === secret]), [[second, false]]);
          const { events } = (await watch(client.room(room, { last: 5 }))).get();
          assert.deepEqual(events.map(({ sender }) => sender.identity), next === "publish" ? [second] : []);
          // A check by reconnect leaves the previous session `away` until it expires.
          if (credentials === "token") await hasMembers(secret, 0);
        });
      }

      for (const [namespace, status] of [["/staff", "failed"], ["", "connected"]]) {
        it(`the next user connects after a late ${late} has ${status} without a user`, async (t) => {
          const { client, reaches, signIn, second } = await page(t, credentials, { namespace });
          client.close();
          signIn(null);
          await cleanUp(client, unique());
          await reaches(status);
          signIn(second);
          assert.equal((await watch(client.presence(unique()))).get().users[0]?.identity, second);
        });
      }
    }

    it("a user who signs in to another organization keeps no permission of the previous one", async (t) => {
      const { client, signIn, first, secret } = await page(t, credentials);
      client.close();
      await client.call("join", secret);
      signIn(first, "other");
      await failsWith(client.call("history", secret), "forbidden");
      await client.call("join", "team:other");
    });

    for (const [change, next] of Object.entries({ user: ({ second }) => [second], organization: ({ first }) => [first, "other"] })) {
      it(`a clean-up's store loses the previous rooms after a change of the ${change}, without a further use`, async (t) => {
        const tab = await page(t, credentials);
        await fill(tab.secret, [1]);
        tab.client.close();
        const list = await watch(tab.client.room(tab.secret, { last: 1 }));
        tab.signIn(...next(tab));
        await becomes(() => list.get().error?.code, change === "user" ? "user_changed" : "forbidden");
        assert.deepEqual(list.get().events, []);
      });
    }

    it("a late write that cannot be sent is never sent as the next user", async (t) => {
      const [tab, room] = [await page(t, credentials), unique()];
      const { client, login, proxy } = tab;
      client.close();
      login.isDown = proxy.isOffline = true;
      client.setStatus("gone");
      const writes = [client.publish(room, "n", 1), client.call("join", room)].map((write) => failsWith(write, "user_changed"));
      await until(() => client.state.get().error);
      tab.signIn(tab.second);
      // An attempt with the previous cookie may still be on its way.
      const { connections } = tab.wire;
      if (credentials === "cookie") await until(() => tab.wire.connections > connections);
      login.isDown = proxy.isOffline = false;
      await Promise.all(writes);
      await client.publish(room, "n", 2);
      assert.deepEqual([await history(room), tab.sent("status"), codesOf(tab).at(-1)], [[2], [], "user_changed"]);
    });

    it("the same user's writes wait for a check that needs retries, even if close preceded the first connect", async (t) => {
      const [{ client, login, proxy, wire }, room] = [await page(t, credentials, { connects: false }), unique()];
      client.connect();
      client.close();
      await follow(client, room);
      const { connections } = wire;
      login.isDown = proxy.isOffline = true;
      const published = client.publish(room, "n", 1);
      client.setStatus("here");
      await until(() => client.state.get().error && (credentials === "token" || wire.connections > connections));
      login.isDown = proxy.isOffline = false;
      await published;
      const presence = await watch(client.presence(room));
      await becomes(() => presence.get().users[0]?.status, "here");
      assert.deepEqual(await history(room), [1]);
    });

    it("the same user keeps one session, and its events keep their order", async (t) => {
      const [{ client, errors }, room, states] = [await page(t, credentials), unique(), []];
      client.close();
      const { log } = await follow(client, room);
      client.state.subscribe(({ status }) => states.push(status));
      const writes = [];
      for (const value of [1, 2, 3]) {
        writes.push(client.publish(room, "n", value), client.call("join", unique()));
        await new Promise(setImmediate);
      }
      await Promise.all(writes);
      await becomes(() => [log, states, errors], [[1, 2, 3], ["connected"], []]);
    });
  });
}

concurrently("close", () => {
  for (const state of ["connected", "failed"]) {
    it(`empties the stores of a ${state} client that keep a listener`, async (t) => {
      const { client, secret, first, reaches } = await page(t, "token");
      await fill(secret, [1, 2]);
      const [list, presence] = [await watch(client.room(secret, { last: 1 })), await watch(client.presence(secret))];
      if (state === "failed") await cluster.api("revoke", { identity: first });
      await reaches(state);
      assert.deepEqual(dataOf(list.get()), [2]);
      const older = list.loadOlder();
      client.close();
      client.signal(secret, "n");
      await Promise.all([older, list.loadOlder()]);
      assert.deepEqual([list.get().events, list.get().error.code, presence.get().members, client.state.get().status], [[], "closed", [], "idle"]);
    });
  }

  it("ends a clean-up's session after the sign-out, without a further use", async (t) => {
    const { client, secret, signIn, reaches, errors } = await page(t, "token");
    await fill(secret, [1]);
    client.close();
    const list = await watch(client.room(secret, { last: 1 }));
    signIn(null);
    await reaches("idle");
    assert.deepEqual([list.get().events, list.get().error.code, errors], [[], "user_changed", []]);
  });

  for (const next of ["first", "second"]) {
    it(`holds back events while getToken fails, until the ${next} user signs in`, async (t) => {
      const tab = await page(t, "token");
      tab.client.close();
      const { log, errors } = await follow(tab.client, tab.secret);
      tab.login.isDown = true;
      await tab.reaches("reconnecting");
      await fill(tab.secret, [1]);
      tab.signIn(tab[next]);
      tab.login.isDown = false;
      await becomes(() => [log, codesOf({ errors })], next === "first" ? [[1], []] : [[], ["user_changed"]]);
    });
  }

  it("keeps the users' stored positions apart", async (t) => {
    const [{ client, signIn, second }, room] = [await page(t, "token", { storage: memoryStorage() }), unique()];
    client.close();
    (await follow(client, room, { persist: "inbox" })).unsubscribe();
    await fill(room, [1]);
    signIn(second);
    assert.deepEqual((await follow(client, room, { persist: "inbox" })).log, []);
  });

  it("leaves the timeout, the abort and a second close in effect for uses that wait", async (t) => {
    const [{ client }, controller] = [await user(t, { timeout: 50, getToken: () => new Promise(ignore) }), new AbortController()];
    client.close();
    const [{ ready }, aborted] = [record(client, "a"), client.publish("a", "n", 1, { signal: controller.signal })];
    controller.abort();
    await assert.rejects(aborted, { name: "AbortError" });
    await failsWith(client.call("n"), "unavailable");
    client.close();
    await failsWith(ready, "closed");
  });
});

serially("long after close", () => {
  /** Returns a function that advances the client's clock by an hour. */
  function clock(t) {
    const now = performance.now.bind(performance);
    let skipped = 0;
    t.mock.method(performance, "now", () => now() + skipped);
    return () => (skipped += 3_600_000);
  }

  async function reopened(t) {
    const [tab, skipHour] = [await page(t, "cookie"), clock(t)];
    tab.client.close();
    await tab.connect();
    skipHour();
    tab.signIn(tab.second);
    return { ...tab, skipHour };
  }

  for (const credentials of ["token", "cookie"]) {
    for (const isSignedOut of [false, true]) {
      it(`the next user inherits nothing from a clean-up ${isSignedOut ? "without" : "with"} the previous ${credentials}`, async (t) => {
        const [{ client, signIn, second, secret, reaches }, skipHour] = [await page(t, credentials), clock(t)];
        client.close();
        skipHour();
        if (isSignedOut) signIn(null);
        client.setStatus(null);
        await reaches("connected");
        skipHour();
        signIn(second);
        await failsWith(client.call("history", secret), "forbidden");
        assert.equal((await watch(client.presence(unique()))).get().users[0].identity, second);
      });
    }

    it(`the next user's first write waits for a ${credentials} that needs retries`, async (t) => {
      const [{ client, signIn, second, login, proxy }, skipHour, room] = [await page(t, credentials), clock(t), unique()];
      client.close();
      skipHour();
      signIn(second);
      login.isDown = proxy.isOffline = true;
      const published = client.publish(room, "n", 1);
      await until(() => client.state.get().error);
      login.isDown = proxy.isOffline = false;
      await published;
      assert.deepEqual(await history(room), [1]);
    });
  }

  it("the checks end after a use has found the same user in an old session", async (t) => {
    const { client, second, wire, skipHour } = await reopened(t);
    assert.equal((await watch(client.presence(unique()))).get().users[0].identity, second);
    skipHour();
    await client.publish(unique(), "n");
    const { connections } = wire;
    await client.publish(unique(), "n");
    assert.equal(wire.connections, connections);
  });

  it("a signal is not sent as the previous user", async (t) => {
    const room = unique();
    const { signals } = await follow((await user(t)).client, room);
    const { client, second } = await reopened(t);
    await until(() => signals.length || client.signal(room, "n"));
    assert.equal(signals[0].sender.identity, second);
  });
});

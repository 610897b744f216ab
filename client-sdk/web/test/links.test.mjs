// Connections that stall, and packets at the limits of the parser and the transport.
import assert from "node:assert/strict";
import { it } from "node:test";
import { Client } from "@roomcast/client";
import { NodeWebSocket } from "engine.io-client";
import { Manager, Socket } from "socket.io-client";
import { becomes, codesOf, concurrently, failsWith, follow, NO_RECOVERY, range, record, startFixture, unique, until } from "./fixture.mjs";

const { cluster, user, fill, history } = await startFixture({ settings: { jwt_cookie: "jwt" } });

concurrently("a link", () => {
  it("is replaced if it is half-open, and its publish is applied once", async (t) => {
    const [ada, room] = [await user(t, { timeout: 120_000 }), unique()];
    const { log } = await follow(ada.client, room);
    const { id } = ada.client.state.get();
    const reasons = [];
    ada.client.state.subscribe(({ error }) => error && reasons.push(error.message));
    ada.proxy.mute();
    await ada.client.publish(room, "n", 1);
    await fill(room, [2]);
    await becomes(() => log, [1, 2]);
    assert.deepEqual([reasons[0], ada.client.state.get().id], ["the server does not respond", id]);
  });

  for (const [what, packet] of [["nothing", "6"], ["its goodbye", '42["roomcast:reconnect",{},{"at":1}]']]) {
    it(`is replaced if the node sends ${what} instead of the session`, async (t) => {
      let sessions = 0;
      class Filtered extends NodeWebSocket {
        onData(data) {
          super.onData(data.includes("roomcast:session") && !sessions++ ? packet : data);
        }
      }
      await (await user(t, { socket: { transports: [Filtered] } })).connect();
      assert.equal(sessions, 2);
    });
  }

  it("opens after a getToken that never returns", async (t) => {
    const signals = [];
    const ada = await user(t, { getToken: ({ signal }) => (signals.push(signal) > 1 ? cluster.token({ sub: "ada" }) : new Promise(() => {})) });
    await ada.connect();
    assert.deepEqual([signals.map(({ aborted }) => aborted), codesOf(ada)], [[true, false], ["callback_failed"]]);
  });

  // The node replaces an event with a gap after it has broken two connections.
  for (const [count, connections, first] of [[98, 1, 0], [4096, 1, 0], [200_000, 3, "gap"]]) {
    it(`passes an event with ${count} arguments`, async (t) => {
      const [ada, room] = [await user(t), unique()];
      const { log } = await follow(ada.client, room);
      await cluster.publish(room, "n", 0, { args: Array(count).fill(0) });
      await fill(room, [1]);
      await until(() => log.length === 2 || ada.wire.connections > connections);
      assert.deepEqual([log, ada.wire.connections], [[first, 1], connections]);
    });
  }

  it("reads a page with a deeply nested event and a binary one", async (t) => {
    const [ada, room] = [await user(t), unique()];
    const values = [range(0, 99).reduce((inner) => [inner], 1), Buffer.from("a")];
    await cluster.publish(room, "n", values[0]);
    await ada.client.publish(room, "n", values[1]);
    const { log } = record(ada.client, room, { last: 2 });
    await until(() => log.length === 2 || ada.wire.connections > 1);
    assert.deepEqual(log, values);
  });

  it("rejects binary data that is too large for long-polling", async (t) => {
    const { client } = await user(t, { socket: { transports: ["polling"] } });
    await failsWith(client.publish(unique(), "n", Buffer.alloc(850_000)), "too_large");
    await client.publish(unique(), "n", Buffer.alloc(740_000));
  });

  const cookie = (sub) => (sub === "a guest" ? "other=1" : `jwt=${cluster.token({ sub, jti: unique() })}`);
  for (const [session, options] of [["recoverable", {}], ["lost", NO_RECOVERY]]) {
    for (const [first, second] of [["ada", "bob"], ["ada", "a guest"], ["a guest", "bob"], ["ada", "ada"]]) {
      it(`${first === second ? "publishes" : "rejects"} a pending event of ${first} with the cookie of ${second}, after a ${session} session`, async (t) => {
        const [extraHeaders, room] = [{ cookie: cookie(first) }, unique()];
        const tab = await user(t, { getToken: undefined, socket: { extraHeaders }, ...options });
        await tab.connect();
        // An attempt that starts while the client is offline can succeed afterwards, so the cookie changes first.
        extraHeaders.cookie = cookie(second);
        await tab.offline();
        const result = tab.client.publish(room, "n", 1);
        await (first === second ? result : failsWith(result, "user_changed"));
        assert.deepEqual(await history(room), first === second ? [1] : []);
      });
    }
  }

  it("publishes a cookie user's event once after a lost acknowledgement and a lost session", async (t) => {
    const [extraHeaders, room] = [{ cookie: cookie("ada") }, unique()];
    const ada = await user(t, { getToken: undefined, socket: { extraHeaders }, ...NO_RECOVERY });
    await ada.connect();
    ada.proxy.mute();
    await Promise.all([ada.client.publish(room, "n", 1), until(async () => (await history(room)).length).then(ada.proxy.cut)]);
    assert.deepEqual(await history(room), [1]);
  });
});

// These tests change classes that all clients share, so they run alone.
const Decoder = new Manager({ autoConnect: false }).decoder.constructor;
const hidden = { get: () => undefined, set: () => undefined };
const add = Object.getOwnPropertyDescriptor(Decoder.prototype, "add");
for (const [member, prototype, name, descriptor] of [
  ["Manager.decoder", Manager.prototype, "decoder", hidden],
  ["Socket.connected", Socket.prototype, "connected", { get: () => false, set: () => undefined }],
  ["Decoder.opts", Decoder.prototype, "add", { value: () => assert.fail("a limit that `opts` does not change") }],
]) {
  it(`fails before it connects if socket.io-client has changed ${member}`, async (t) => {
    Object.defineProperty(prototype, name, { configurable: true, ...descriptor });
    t.after(() => (name === "add" ? Object.defineProperty(prototype, name, add) : delete prototype[name]));
    const errors = [], client = new Client("http://127.0.0.1:1", { onError: (error) => errors.push(error) });
    t.after(() => client.close());
    await assert.rejects(client.publish("room", "event"), { code: "invalid", message: new RegExp(`socket.io-client lacks .*${member}`) });
  });
}

// permessage-deflate with real clients. Needs ROOMCAST_BIN.
import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { visitor } from "./adapters.mjs";
import { ownNodes, UNOWNED } from "./own_nodes.mjs";
import { isEchoCompressed, rawSession, total } from "./wire.mjs";
import { until } from "./world.mjs";

test("compression", { timeout: 120_000 }, async (t) => {
  const { nodes, clients, port } = await ownNodes(2, { flags: ["--websocket-compression", "1KiB", "--allow-eio3", "on"], settings: UNOWNED });

  await t.test("a broadcast is compressed once per window size, and a small one never", async (t) => {
    const offers = [true, true, true, { serverMaxWindowBits: 10 }, { serverMaxWindowBits: 12 }, { serverMaxWindowBits: 8 }, false];
    const sockets = await Promise.all(offers.map((perMessageDeflate) => visitor(t, { port }, "/", { perMessageDeflate, query: { recovery: 0 } })));
    await Promise.all(sockets.map((socket) => socket.emitWithAck("join", "room")));
    const values = ["a".repeat(900), "😀".repeat(25_000)];
    for (const value of values) await sockets[0].emitWithAck("publish", "room", "event", value);
    await until(() => sockets.every((socket) => socket.values.length === 2));
    for (const socket of sockets) assert.deepEqual(socket.values, values);
    assert.deepEqual(sockets.map(({ io }) => io.engine.transport.ws._socket.bytesRead < 10_000), [true, true, true, true, true, false, false]);
    assert.equal(await total(nodes, 'websocket_compressions_total{result="compressed"}'), 2);
    await until(async () => Math.round(await total(nodes, "websocket_saved_bytes_total") / 100_000) === 5);
  });

  await t.test("local, moved and tunnelled upgrades compress, and limit inflation", async (t) => {
    for (const version of [3, 4]) {
      for (const way of ["local", "moved", "tunnelled"]) {
        const session = await rawSession(t, clients[0], version);
        if (way === "tunnelled") await session.pin();
        const socket = await session.upgrade(clients[way === "local" ? 0 : 1]);
        assert.ok(await isEchoCompressed(socket), way);
        socket.send("4".repeat(10_000_000));
        assert.equal((await once(socket, "close"))[0], 1009);
      }
    }
    for (const result of ["moved", "carried"]) assert.equal(await total(nodes, `forwarded_upgrades_total{result="${result}"}`), 2);
  });
});

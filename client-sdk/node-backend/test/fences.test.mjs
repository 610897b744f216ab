import assert from "node:assert/strict";
import { test } from "node:test";
import { Emitter } from "../dist/esm/index.js";
import { application, client, heard, nodes, until } from "./world.mjs";

for (const [route, code] of [["close-namespaces", "namespace_closed"], ["begin-split", "namespace_moving"]]) {
  test(`${code} is reported and delays no other namespace`, { timeout: 60_000 }, async (t) => {
    const [fenced, other, channel] = ["fenced", "other", "channel"].map((name) => `/${code}-${name}`);
    const errors = [], onError = (error) => errors.push(error.code);
    const io = await application(t, (io) => {
      io.of(other);
      io.of(fenced).on("connection", (socket) => socket.on("disconnect", () => {
        socket.data.left = true;
        io.of(fenced).emit("n", "lost");
        io.of(other).emit("n", "server");
      }));
    }, { onError }, { connectionStateRecovery: {} });
    await client(t, fenced, { reconnection: false });
    const received = heard(await client(t, other), "n");
    const request = { method: "POST", headers: { "content-type": "application/json" }, body: JSON.stringify({ namespaces: [fenced, channel] }) };
    await until(async () => (await globalThis.fetch(`http://${nodes[0]}/v1/${route}`, request)).ok);
    await until(() => received.length === 1 && errors.length >= 2);
    assert.deepEqual(errors.splice(0), [code, code]);
    assert.deepEqual(await io.of(fenced).fetchSockets(), []);

    const emitter = new Emitter({ nodes, channel, onError }, fenced);
    emitter.emit("n", "lost");
    emitter.socketsJoin("room");
    await emitter.flush();
    emitter.of(other).emit("n", "worker");
    await emitter.close();
    await until(() => received.length === 2);
    assert.deepEqual(errors, [code, code]);
  });
}

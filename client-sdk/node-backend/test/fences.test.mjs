import assert from "node:assert/strict";
import { test } from "node:test";
import { Emitter } from "../dist/esm/index.js";
import { server, visitor } from "./adapters.mjs";
import { ownNodes, UNOWNED } from "./own_nodes.mjs";
import { application, client, heard, nodes, sleep, until } from "./world.mjs";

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

    const emitter = new Emitter({ nodes, channel, bridge: true, onError }, fenced);
    emitter.emit("n", "lost");
    emitter.socketsJoin("room");
    await emitter.flush();
    emitter.of(other).emit("n", "worker");
    await emitter.close();
    await until(() => received.length === 2);
    assert.deepEqual(errors, Array(5).fill(code), "two operations, and three copies in the fenced channel");
  });
}

async function post([node], route, body) {
  const request = { method: "POST", headers: { "content-type": "application/json" }, body: JSON.stringify(body) };
  return (await globalThis.fetch(`http://${node}/v1/${route}`, request)).json();
}

/** Returns a function that waits for a warning. On a busy machine, only the reminder after a minute may have the final reason. */
function watchWaits(t) {
  const messages = [], listener = ({ code, message }) => code === "ROOMCAST_WAITING" && messages.push(message);
  process.on("warning", listener);
  t.after(() => process.off("warning", listener));
  return (pattern, count = 1) => until(() => messages.filter((message) => pattern.test(message)).length >= count, 100_000);
}

test("an arriving namespace is reported and delays no other namespace", async (t) => {
  const cluster = await ownNodes(1), { nodes } = cluster, warned = watchWaits(t);
  await until(async () => (await post(nodes, "begin-split", { namespaces: ["/arriving"] })).ok);
  await cluster.backup();
  await cluster.restore("--split");
  await until(async () => (await post(nodes, "open-namespaces", { namespaces: ["/other"], force: true })).ok);
  const io = await application(t, (io, { flush }) => io.of("/other").on("connection", (socket) => socket.on("work", async (n, ack) => {
    io.of("/arriving").emit("n", n);
    socket.nsp.emit("n", n);
    await flush("/other");
    ack();
  })), { nodes, onError: () => undefined });
  io.of("/arriving").emit("n", "first");
  const user = await visitor(t, cluster, "/other"), emitter = new Emitter({ nodes, onError: () => undefined });
  t.after(() => emitter.outbox.stop());
  const numbers = Array.from({ length: 50 }, (_, n) => n);
  for (const n of numbers) await user.timeout(20_000).emitWithAck("work", n);
  for (const n of numbers) for (const name of ["/arriving", "/other"]) emitter.of(name).emit("n", n);
  await until(() => user.values.length === 100);
  assert.deepEqual(user.values, [...numbers, ...numbers]);
  await warned(/"\/arriving" have waited .* moving to this cell/, 2);
});

let lastRoom = 0;

/** Each room takes memory. The state counts as full once it has rejected even the smallest events for some seconds. */
async function fill(nodes, namespace) {
  let [rooms, acceptedAt] = [100, Date.now()];
  await until(async () => {
    const publish = () => ({ namespace, event: "fill", rooms: Array.from({ length: rooms }, () => `user:${++lastRoom}`) });
    const { outcomes = [] } = await post(nodes, "publish-batch", { publishes: Array.from({ length: rooms > 1 ? 50 : 500 }, publish) });
    if (outcomes[0]?.error?.reason !== "memory_full" || outcomes.some(({ ok }) => ok)) acceptedAt = Date.now();
    else if (Date.now() < acceptedAt + 3000) await sleep(300);
    else if (rooms > 1) [rooms, acceptedAt] = [1, Date.now()];
    else return true;
  }, 200_000);
}

test("a full namespace is reported, and delays neither another namespace nor its own disconnect", async (t) => {
  const cluster = await ownNodes(1, { flags: ["--memory-limit", "128MiB"], settings: UNOWNED }), { nodes } = cluster;
  const quiet = await visitor(t, cluster, "/quiet");
  let banned = await visitor(t, cluster, "/full");
  const adapter = await server(t, { nodes, channel: "/full" }), errors = [], warned = watchWaits(t);
  await visitor(t, adapter);
  await fill(nodes, "/full");
  const emitter = new Emitter({ nodes, onError: ({ code, event }) => errors.push([code, event]) });
  t.after(() => emitter.outbox.stop());
  // This event needs more memory than the smallest ones, so it does not fit if a few bytes become free.
  const emitLarge = () => emitter.of("/full").to(Array.from({ length: 900 }, () => `new:${++lastRoom}`)).emit("waits");
  emitLarge();
  for (let count = 0; count < 5000; count++) adapter.io.emit("waits");
  await warned(/"\/full" have waited .*memory_full/, 2);
  emitter.of("/quiet").emit("arrives");
  await until(() => quiet.names.includes("arrives"));
  for (let round = 1; ; round++) {
    emitter.of("/full").in(banned.id).disconnectSockets();
    await emitter.close();
    await until(() => banned.disconnected);
    if (errors.length || round === 4) break;
    // The group has measured the other groups' memory again, and found space for the event.
    banned = await visitor(t, cluster, "/full");
    await fill(nodes, "/full");
    emitLarge();
  }
  assert.deepEqual(errors, [["memory_full", "waits"]]);
});

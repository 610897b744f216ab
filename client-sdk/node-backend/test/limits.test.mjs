// Limits, options and the places from which `useRoomcast` can be called.
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { test } from "node:test";
import { Server } from "socket.io";
import { Emitter, useRoomcast } from "../dist/esm/index.js";
import { visitor } from "./adapters.mjs";
import { application, client, heard, nodes, ports, program, stranger, until } from "./world.mjs";

/** The tests share a namespace, so a client must not return to the next one. */
const ONCE = { reconnection: false };

test("thousands of namespaces are served, at the start and later", async (t) => {
  const io = await application(t, (io) => {
    for (let index = 0; index < 5000; index++) io.of(`/early-${index}`);
    io.on("connection", (socket) => socket.on("create", (name, ack) => ack(io.of(name).name)));
  });
  for (let index = 0; index < 2000; index++) await new Promise((resolve) => globalThis.setImmediate(resolve, io.of(`/late-${index}`)));
  const last = await (await client(t, "/", ONCE)).emitWithAck("create", "/last");
  for (const name of [last, "/early-0", "/early-4999", "/late-0", "/late-1999"]) assert.ok(io.of(name).sockets.has((await client(t, name, ONCE)).id));
});

test("what cannot be done is reported, and blocks nothing", async (t) => {
  const errors = [], io = await application(t, () => undefined, { namespaces: ["/"], onError: (error) => errors.push(error) });
  const one = await client(t, "/", ONCE), got = heard(one, "after"), socket = io.sockets.sockets.get(one.id);
  io.emit("large", "x".repeat(1_000_000));
  socket.join("\ud800");
  io.to(["\ud800", "", { toString: 1 }]).emit("after", "for no room");
  socket.leave({ toString: 1 });
  io.emit({ a: 1, b: 2 });
  io.to(Array.from({ length: 20_000 }, (_, index) => `${index}`)).emit("wide");
  io.of("/a,b").emit("nowhere");
  io.to(["r".repeat(300), one.id]).emit("after", 1);
  await until(() => got.length && errors.length === 5);
  assert.deepEqual(errors.map(({ code, event }) => [code, event]),
    [["too_large", "large"], ["invalid", undefined], ["too_large", "wide"], ["invalid", undefined], ["invalid", "nowhere"]]);
  assert.deepEqual([got, [...socket.rooms]], [[1], [one.id]]);
});

test("middlewares, namespaces and listeners from before the call stay in effect", async (t) => {
  const io = new Server(createServer()), seen = [];
  t.after(() => io.close());
  io.engine.on("connection", () => seen.push("engine"));
  io.sockets.adapter.on("join-room", (room) => room === "early" && seen.push(room));
  io.use((socket, next) => {
    seen.push(socket.id);
    socket.join("early");
    next();
  });
  io.of(/^\/before-\d$/).use((_, next) => next(new Error("not you")));
  await useRoomcast(io, { nodes }).start();
  const one = await client(t, "/", ONCE);
  assert.deepEqual(seen, ["engine", one.id, "early"]);
  io.to("early").emit("news");
  await once(one, "news");
  await assert.rejects(client(t, "/before-1"), /not you/);
  assert.throws(() => useRoomcast(io, { nodes }), /already/);
  assert.throws(() => useRoomcast({ of: () => undefined }, { nodes }), /socket.io 4.7/);
});

test("options that keep clients out are enforced, and the others are named", async (t) => {
  const warnings = heard(process, "warning"), handled = [];
  await application(t, (io) => io.on("connection", (socket) => socket.onAny((name) => handled.push(name))), {},
    { cors: { origin: "http://localhost:8001" }, maxHttpBufferSize: 100, pingTimeout: 5 });
  for (const name of ["`pingTimeout`", "`cors`"]) assert.ok(warnings.some(({ message }) => message.includes(name)), name);
  const from = (origin) => client(t, "/", { transports: ["polling"], reconnection: false, extraHeaders: { origin } });
  await assert.rejects(from("http://localhost:8002"), /Origin not allowed/);
  const one = await from("http://localhost:8001");
  await once(one.emit("small").emit("large", "x".repeat(101)), "disconnect");
  assert.deepEqual(handled, ["small"]);
});

test("a middleware notices that its client has left", async (t) => {
  const waiting = [];
  await application(t, (io) => io.use((socket) => waiting.push(socket)));
  const one = stranger(t);
  await until(() => waiting.length);
  one.disconnect();
  await until(() => waiting[0].conn.readyState === "closed");
});

test("socket.rooms follows the changes of other services", async (t) => {
  const io = await application(t, (io) => io.on("connection", (socket) => socket.join("old")));
  const { id } = await client(t, "/", ONCE), [{ rooms }] = await io.in(id).fetchSockets(), emitter = new Emitter({ nodes });
  emitter.to("old").socketsJoin("new");
  emitter.socketsLeave("old");
  await emitter.close();
  await until(() => [...rooms].join() === `${id},new`);
});

/** A client that starts with long-polling at one node, and upgrades at another. */
const MOVING = { transports: ["polling", "websocket"], reconnection: false, transportOptions: { websocket: { port: new URL(ports[1]).port } } };

for (const [kind, wrap, moves] of [
  ["an async function", (handler) => handler], ["a function that returns a promise", (handler) => (socket) => handler(socket)],
  ["with an upgrade at another node", (handler) => handler, true],
]) {
  test(`a session is recoverable only after its connection handler has ended (${kind})`, async (t) => {
    const lookups = [];
    const io = await application(t, (io) => io.on("connection", wrap(async (socket) => {
      socket.on("recovered?", (ack) => ack(socket.recovered));
      if (!socket.recovered) socket.join(await new Promise((resolve) => lookups.push(resolve)));
    })), {}, { connectionStateRecovery: {} });
    const enter = async (auth = {}) => {
      if (!moves) return client(t, "/", { ...ONCE, auth });
      const socket = await visitor(t, new URL(ports[0]), "/", { ...MOVING, auth });
      await until(() => socket.io.engine.transport.name === "websocket");
      return socket;
    };
    const resume = async (earlier) => {
      earlier.io.engine.close();
      await until(() => !io.sockets.sockets.size);
      return enter({ pid: earlier._pid });
    };
    const first = await enter();
    assert.equal(await first.emitWithAck("recovered?"), false, "the handler delays neither CONNECT nor events");
    const second = await resume(first);
    assert.equal(await second.emitWithAck("recovered?"), false);
    const { conn } = io.sockets.sockets.get(second.id);
    for (const resolve of lookups) resolve("room");
    await conn.setup;
    await second.emitWithAck("recovered?");
    await io.fetchSockets();
    assert.equal(await (await resume(second)).emitWithAck("recovered?"), true);
    assert.equal((await io.in("room").fetchSockets()).length, 1);
  });
}

test("a session whose process has died during its connection handler is not recovered", async (t) => {
  const killed = await program(t, "unfinished.mjs"), socket = await client(t, "/unfinished"), recovered = [];
  killed.kill("SIGKILL");
  await application(t, (io) => io.of("/unfinished").on("connection", (own) => recovered.push(own.recovered)), {}, { connectionStateRecovery: {} });
  await until(() => recovered.length && socket.connected);
  assert.deepEqual(recovered, [false]);
});

test("of two clients that join at once, one is the first", async (t) => {
  await application(t, (io) => io.on("connection", (socket) => socket.on("join", async (room, ack) => {
    await socket.join(room);
    ack((await io.in(room).fetchSockets()).length);
  })));
  const both = [await client(t, "/", ONCE), await client(t, "/", ONCE)];
  for (const room of "abcdefgh") assert.deepEqual((await Promise.all(both.map((one) => one.emitWithAck("join", room)))).sort(), [1, 2]);
});

test("a disconnect handler that counts a user's sockets finishes before the user returns", async (t) => {
  const seen = [];
  await application(t, (io) => io.on("connection", (socket) => {
    seen.push("online");
    socket.on("disconnect", async () => (await io.fetchSockets()).length || seen.push("offline"));
  }), {}, { connectionStateRecovery: {} });
  // The first connection is still open when its session resumes.
  const first = await client(t, "/", ONCE);
  await client(t, "/", { ...ONCE, auth: { pid: first._pid } });
  assert.deepEqual(seen, ["online", "offline", "online"]);
});

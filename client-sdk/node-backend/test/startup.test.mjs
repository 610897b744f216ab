// When a server gets its first clients.
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { test } from "node:test";
import { Server } from "socket.io";
import { useRoomcast } from "../dist/esm/index.js";
import { application, client, heard, nodes, program, sleep, stranger, until, warnings } from "./world.mjs";

const USER = { auth: { password: "right" } };
const authenticate = (socket, next) => next(socket.handshake.auth.password === "right" ? undefined : new Error("unauthorized"));
const serve = (socket) => socket.on("who", (ack) => ack("new"));
const listen = (http) => once(http.listen(0, "127.0.0.1"), "listening");

function starting(t, http, options = {}) {
  const io = new Server(http), roomcast = useRoomcast(io, { nodes, namespaces: ["/"], ...options });
  t.after(() => io.close());
  return {
    io, roomcast,
    /** Gives the waiting clients a chance to arrive. Broadcasts must already work. */
    async staysEmpty() {
      io.emit("starting");
      await roomcast.flush();
      await sleep(200);
      assert.equal(io.engine.clientsCount, 0);
    },
  };
}

/** Starts a user and a guest. The result waits until the user is served and the guest is rejected. */
function visitors(t, namespace = "/") {
  const user = stranger(t, namespace, USER), guest = stranger(t, namespace), leaked = heard(guest, "for users");
  return async () => {
    await until(() => !guest.active);
    await until(() => user.timeout(1000).emitWithAck("who").catch(() => false));
    assert.deepEqual(leaked, []);
  };
}

for (const isAttached of [true, false]) {
  test(`clients wait for listen() of a server that is attached ${isAttached ? "first" : "later"}`, async (t) => {
    const http = createServer(), { io, roomcast, staysEmpty } = starting(t, isAttached ? http : undefined);
    const checks = [visitors(t), visitors(t, "/late-1")];
    await roomcast.ready();
    await staysEmpty();
    if (!isAttached) io.attach(http);
    const namespaces = [io, io.of(/^\/late-\d$/)];
    for (const namespace of namespaces) namespace.on("connection", serve);
    await staysEmpty();
    for (const namespace of namespaces) namespace.use(authenticate);
    await listen(http);
    for (const check of checks) await check();
  });
}

for (const [name, http] of [["no HTTP server"], ["an HTTP server that does not listen", createServer()]]) {
  test(`a server with ${name} warns, and serves only after start()`, async (t) => {
    const seen = warnings(t), { io, roomcast, staysEmpty } = starting(t, http), check = visitors(t);
    io.on("connection", serve);
    await roomcast.ready();
    await until(() => seen.some((text) => text.includes("has not started")));
    await staysEmpty();
    io.use(authenticate);
    await roomcast.start();
    await check();
  });
}

test("a started server that broadcasts on a main namespace that it does not serve warns, unless it lists its namespaces", async (t) => {
  const seen = warnings(t), count = () => seen.filter((text) => text.includes('does not serve "/"')).length;
  for (const [namespaces, expected] of [[[], 0], [undefined, 1]]) {
    const io = await application(t, (io) => io.of("/chat"), { namespaces });
    io.emit("event");
    await io.fetchSockets();
    assert.equal(count(), expected);
  }
});

test("a server that listens already serves at once", async (t) => {
  const http = createServer();
  await listen(http);
  starting(t, http).io.use(authenticate).on("connection", serve);
  await visitors(t)();
});

test("a server that is closed before it listens gets clients only after another attach and listen", async (t) => {
  const [first, second] = [createServer(), createServer()], { io, staysEmpty } = starting(t, first), check = visitors(t);
  await io.close();
  assert.equal(first.listenerCount("listening"), new Server(createServer()).httpServer.listenerCount("listening"));
  await io.attach(second);
  await staysEmpty();
  io.use(authenticate).on("connection", serve);
  await listen(second);
  await check();
});

test("the clients of a crashed process are not adopted before listen()", async (t) => {
  const crashed = await program(t, "counter.mjs", { ADOPT: "yes", WITH_MAIN: "yes" }), check = visitors(t);
  const { id } = await client(t, "/", USER), http = createServer(), { io, staysEmpty } = starting(t, http, { adopt: true });
  crashed.kill("SIGKILL");
  await sleep(2500); // The nodes wait two seconds for the process to return.
  await staysEmpty();
  io.use(authenticate).on("connection", serve);
  await listen(http);
  await check();
  await until(() => io.sockets.sockets.has(id));
});

test("the older process gets all clients while the newer one starts", async (t) => {
  const { staysEmpty } = starting(t, createServer());
  const older = await application(t, (io) => io.on("connection", serve));
  await staysEmpty();
  for (let i = 0; i < 12; i++) stranger(t, "/", { reconnection: false });
  await until(() => older.sockets.sockets.size === 12);
});

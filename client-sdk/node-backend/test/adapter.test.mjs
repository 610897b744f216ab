// The adapter and the emitter on a healthy cluster.
import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { io as connect } from "socket.io-client";
import { Emitter } from "../dist/esm/index.js";
import { newChannel, proxy, recover, RECOVERY, server, visitor } from "./adapters.mjs";
import { application, client, freePort, heard, nodes, program, sleep, until } from "./world.mjs";

async function pair(t, serverOptions, channel = newChannel()) {
  const both = [await server(t, { channel }, serverOptions), await server(t, { channel }, serverOptions)];
  for (const { io } of both) await until(async () => await io.sockets.adapter.serverCount() === 2);
  return both;
}

const endings = {
  "disconnect()": (socket) => socket.disconnect(),
  "disconnect(true)": (socket) => socket.disconnect(true),
  "disconnectSockets()": (socket) => socket.nsp.disconnectSockets(),
  "conn.close()": (socket) => socket.conn.close(),
};
for (const [name, end] of Object.entries(endings)) {
  test(`a handler that ends with ${name} has the order of plain Socket.IO`, async (t) => {
    const play = async (...options) => {
      const { io, port } = await server(t, ...options), local = [];
      io.on("connection", (socket) => socket.onAnyOutgoing((event) => local.push(event)).on("go", (ack) => {
        const state = { count: 1 };
        io.emit("broadcast", state);
        state.count++;
        socket.emit("direct", 0);
        ack();
        io.to("room").emit("too early", 0);
        io.socketsJoin("room");
        io.to("room").timeout(50).emit("with ack", 0, () => undefined);
        io.local.emit("local", 0);
        io.to("room").emit("last", 0);
        end(socket);
        local.push(socket.connected);
        io.emit("too late", 0);
      }));
      const socket = await visitor(t, { port });
      socket.emit("go", () => socket.names.push("ack"));
      const [reason] = await once(socket, "disconnect");
      return [socket.names, socket.values, reason, local];
    };
    for (const options of [{}, RECOVERY]) assert.deepEqual(await play({ channel: newChannel() }, options), await play(undefined, options));
  });
}

test("acknowledgements come from all servers, or from one with `local`", async (t) => {
  const both = await pair(t), [{ io }, other] = both;
  for (const [i, one] of both.entries()) (await visitor(t, one)).on("who", (ack) => ack(i));
  other.io.on("who", (ack) => ack("server"));
  assert.deepEqual(await io.serverSideEmitWithAck("who"), ["server"]);
  assert.deepEqual((await io.timeout(20_000).emitWithAck("who")).sort(), [0, 1]);
  assert.deepEqual(await io.local.timeout(20_000).emitWithAck("who"), [0]);
  assert.deepEqual(await io.of("/only-here").serverSideEmitWithAck("who"), []);
  await assert.rejects(io.serverSideEmitWithAck("unhandled"), /timeout reached/);
});

test("an emitter reaches adapter and useRoomcast clients, in one of 3,000 namespaces", async (t) => {
  const channel = newChannel(), one = await server(t, { channel }), emitter = new Emitter({ nodes, channel, bridge: true }).of("/tenant-2999");
  for (let i = 0; i < 3000; i++) one.io.of(`/tenant-${i}`);
  await application(t, (io) => { io.of("/tenant-2999"); });
  const sockets = [await visitor(t, one, "/tenant-2999"), await client(t, "/tenant-2999")], got = sockets.map((socket) => heard(socket, "n"));
  emitter.volatile.emit("n", 0);
  await until(() => got.every(({ length }) => length));
  emitter.socketsJoin("room");
  for (let i = 1; i < 700; i++) emitter.to("room").emit("n", i);
  emitter.socketsLeave("room");
  emitter.to("room").emit("n", "left");
  emitter.disconnectSockets();
  await emitter.close();
  await until(() => sockets.every(({ disconnected }) => disconnected));
  for (const values of got) assert.deepEqual(values, [...Array(700).keys()]);
});

test("an emitter reaches only the adapter servers of its own channel, and none without a channel", async (t) => {
  const channels = [newChannel(), newChannel()], sockets = [];
  for (const channel of channels) sockets.push(await visitor(t, await server(t, { channel })));
  for (const channel of [undefined, ...channels]) {
    const emitter = new Emitter({ nodes, channel });
    emitter.emit("news", channel);
    await emitter.close();
  }
  await until(() => sockets.every(({ values }) => values.length));
  assert.deepEqual(sockets.map(({ values }) => values), channels.map((channel) => [channel]));
});

test("a client that recovers gets emitter, local and large events, unless it was kicked meanwhile", async (t) => {
  const channel = newChannel(), [one, two] = await pair(t, RECOVERY, channel), emitter = new Emitter({ nodes, channel });
  const [ann, troll] = [await visitor(t, one), await visitor(t, one)], trollsId = troll.id;
  one.io.emit("hello");
  await until(() => ann.names.length && troll.names.length);
  for (const socket of [ann, troll]) socket.io.engine.close();
  await until(() => !one.io.sockets.sockets.size);
  one.io.local.emit("local");
  two.io.local.emit("elsewhere");
  one.io.emit("large", "x".repeat(1_500_000));
  await one.io.fetchSockets();
  emitter.socketsJoin("room");
  emitter.to("room").emit("worker");
  emitter.in(trollsId).disconnectSockets();
  await emitter.close();
  const back = await recover(t, two, ann);
  assert.deepEqual([back.recovered, back.names], [true, ["local", "large", "worker"]]);
  assert.equal((await recover(t, two, troll)).recovered, false);
});

test("a client that recovers under traffic misses nothing during slow middlewares", async (t) => {
  const both = await pair(t, { connectionStateRecovery: { skipMiddlewares: false } }), [one, two] = both;
  two.io.use((_, next) => setTimeout(next, 200));
  const [mover, witness] = [await visitor(t, one), await visitor(t, one)];
  let count = 0, back;
  const traffic = (async () => { for (; !back && !t.signal.aborted; await sleep(2)) both[count % 2].io.emit("n", count++); })();
  await until(() => mover.values.length > 5);
  mover.io.engine.close();
  await until(() => mover.disconnected);
  back = await recover(t, two, mover);
  await traffic;
  await until(() => witness.values.length === count && back.values.at(-1) === witness.values.at(-1));
  assert.deepEqual([...mover.values, ...back.values], witness.values);
});

test("a session that moves to another server ends its lingering connection", async (t) => {
  const [one, two] = await pair(t, RECOVERY), earlier = await visitor(t, one);
  one.io.emit("hello");
  await once(earlier, "hello");
  const later = await recover(t, two, earlier);
  await until(() => earlier.disconnected);
  assert.deepEqual([later.recovered, (await one.io.fetchSockets()).length], [true, 1]);
});

test("large events arrive in order, and each event that cannot be sent is reported", async (t) => {
  const both = await pair(t), [{ io, errors }] = both, sockets = [await visitor(t, both[0]), await visitor(t, both[1])];
  const circular = {}, values = ["é".repeat(600_000), 1, Buffer.alloc(9_000_000, 7), Buffer.alloc(0), 2];
  circular.self = circular;
  io.emit("circular", circular);
  io.emit("circular", circular);
  for (const value of values) io.emit("n", value);
  await until(() => sockets.every((socket) => socket.values.at(-1) === 2));
  for (const socket of sockets) assert.ok(socket.values.map(String).join() === values.map(String).join());
  const emitter = new Emitter({ nodes, onError: (error) => errors.push(error) });
  for (const size of [2e6, 9e6, 1]) emitter.emit(`size ${size}`, "x".repeat(size));
  await emitter.close();
  assert.deepEqual(errors.map(({ event }) => event), ["circular", "circular", "size 2000000", "size 9000000"]);
});

test("deep or binary values in a handshake or in `socket.data` do not break fetchSockets", async (t) => {
  const [one, two] = await pair(t);
  two.io.on("connection", (socket) => { socket.data = Array(11).fill(Buffer.from("a")); });
  await visitor(t, one);
  for (const depth of [150, 900]) await visitor(t, two, "/", { auth: { deep: JSON.parse("[".repeat(depth) + "]".repeat(depth)) } });
  const [, ...remote] = await one.io.timeout(20_000).fetchSockets();
  assert.deepEqual(remote.map(({ data, handshake }) => [data.length, "auth" in handshake]), [[11, true], [11, false]]);
});

test("requests outlast a killed server", async (t) => {
  const channel = newChannel(), { io, port, errors } = await server(t, { channel, heartbeatTimeout: 7000 });
  const killed = await program(t, "keeper.mjs", { PORT: await freePort(), CHANNEL: channel });
  (await visitor(t, { port })).on("who", (ack) => ack(1));
  await until(async () => await io.sockets.adapter.serverCount() === 2);
  killed.kill("SIGKILL");
  await once(killed, "exit");
  const results = await Promise.all([io.fetchSockets(), io.serverSideEmitWithAck("who"), io.timeout(30_000).emitWithAck("who")]);
  assert.deepEqual([results.map(({ length }) => length), errors], [[1, 0, 1], []]);
});

test("handlers can fetch sockets and emit during io.close()", async (t) => {
  const [one, two] = await pair(t);
  one.io.on("connection", (socket) => socket.on("disconnect", async () => {
    await null;
    one.io.emit("remaining", await one.io.fetchSockets().then(({ length }) => length, String));
  }));
  const [leaving, staying] = [await visitor(t, one), await visitor(t, two)];
  one.io.emit("closing", 0);
  await one.io.close();
  await until(() => staying.names.length === 2 && leaving.disconnected);
  assert.deepEqual([leaving.values, staying.values], [[0], [0, 1]]);
});

test("a client of the channel's namespace does not receive the adapter's records", async (t) => {
  const channel = newChannel(), one = await server(t, { channel });
  const io = await application(t, (app) => { app.of(channel); });
  const outsider = await client(t, channel), records = heard(outsider, "said"), socket = await visitor(t, one);
  one.io.emit("private");
  await once(socket, "private");
  io.of(channel).emit("last");
  await once(outsider, "last");
  assert.deepEqual(records, []);
});

test("a malformed session id does not block the recovery of other clients", async (t) => {
  const one = await server(t, { channel: newChannel() }, RECOVERY), socket = await visitor(t, one);
  one.io.emit("hello", "\ud800");
  await until(() => socket.names.length);
  socket.io.engine.close();
  const pids = ["", "\0", "x".repeat(500_000), ...Array(8).fill("\ud800")];
  await Promise.all(pids.map((pid) => visitor(t, one, "/", { auth: { pid, offset: socket._lastOffset } })));
  assert.equal((await recover(t, one, socket)).recovered, true);
});

for (const malformed of ["\ud800", { toString: 1 }]) {
  test(`the malformed name ${JSON.stringify(malformed)} affects no other event`, async (t) => {
    const channel = newChannel(), one = await server(t, { channel }), errors = [];
    const emitter = new Emitter({ nodes, channel, bridge: true, onError: (error) => errors.push(error.event) }, "/malformed");
    await application(t, (io) => { io.of("/malformed"); });
    one.io.of("/malformed").to("nobody").emit(malformed);
    const got = [await visitor(t, one, "/malformed"), await client(t, "/malformed")].map((socket) => heard(socket, "n"));
    emitter.emit("n", 1);
    emitter.to(malformed).emit("lost");
    emitter.in(malformed).disconnectSockets();
    emitter.emit("n", 2);
    await until(() => got.every((values) => values.join() === "1,2"));
    await emitter.close();
    assert.deepEqual(errors, ["lost", undefined]);
  });
}

test("a client that connects during io.close() does not recover with a gap", async (t) => {
  const [one, two] = await pair(t, RECOVERY);
  let admit, respond;
  one.io.use((_, next) => { admit = next; });
  two.io.on("hold", (ack) => { respond = ack; });
  const socket = connect(`http://127.0.0.1:${one.port}`, { forceNew: true, transports: ["websocket"], reconnection: false });
  const got = heard(socket, "n"), witnessed = heard(await visitor(t, two), "n");
  // An open request prolongs the shutdown.
  one.io.serverSideEmit("hold", () => undefined);
  await until(() => admit && respond);
  const closed = one.io.close();
  admit();
  for (const [i, { io }] of [two, one].entries()) {
    await sleep(0);
    io.emit("n", i);
    await until(() => witnessed.length > i);
  }
  respond();
  await closed;
  await until(() => socket.io.engine.readyState === "closed");
  assert.deepEqual([got, (await recover(t, two, socket)).recovered], [[], false]);
});

test("a client does not stay in a dynamic namespace that was removed during its recovery", async (t) => {
  const [one, two] = await pair(t, { ...RECOVERY, cleanupEmptyChildNamespaces: true });
  one.io.of(/^\/team$/);
  const earlier = await visitor(t, one, "/team");
  two.io.of("/team").emit("hello");
  await once(earlier, "hello");
  const auth = { pid: earlier._pid, offset: earlier._lastOffset };
  const later = await visitor(t, one, "/team", { auth, reconnection: true, reconnectionDelay: 50 });
  two.io.of("/team").emit("next");
  await until(() => later.names.includes("next"));
});

test("a recovering client does not escape an operation that is still on its way to the log", async (t) => {
  const one = await server(t, { channel: newChannel() }, { connectionStateRecovery: { skipMiddlewares: false } }), { io } = one;
  const [member, troll] = [await visitor(t, one), await visitor(t, one)], trollsId = troll.id;
  io.socketsJoin("private");
  io.emit("hello");
  await until(() => member.names.length && troll.names.length);
  io.use(({ id }, next) => {
    if (id === trollsId) io.in(id).disconnectSockets();
    else io.in(id).socketsLeave("private");
    next();
  });
  const back = await recover(t, one, member);
  const auth = { pid: troll._pid, offset: troll._lastOffset };
  const kicked = connect(`http://127.0.0.1:${one.port}`, { forceNew: true, transports: ["websocket"], reconnection: false, auth });
  await once(kicked, "connect");
  const rooms = [...io.sockets.sockets.values()].map((socket) => [...socket.rooms]);
  assert.deepEqual([back.recovered, rooms, (await recover(t, one, troll)).recovered], [true, [[back.id]], false]);
});

for (const sender of ["adapter", "emitter"]) {
  test(`queueBytesMax limits the ${sender}'s events during an outage, but no burst and no kick`, async (t) => {
    const link = await proxy(t, nodes[0]), channel = newChannel(), errors = [], sent = [];
    const options = { nodes: [link.address], channel, queueBytesMax: 50_000, onError: (error) => errors.push(error) };
    const receiver = await server(t, { channel }), socket = await visitor(t, receiver, receiver.io.of("/outage").name);
    const root = sender === "adapter" ? (await server(t, options)).io : new Emitter(options), io = root.of("/outage");
    const emit = () => io.emit(sent[sent.length] = `event ${sent.length}`, "x".repeat(5000));
    for (let i = 0; i < 100; i++) emit();
    await until(() => socket.names.length === 100);
    link.block(true);
    await until(() => emit() && errors.length).finally(() => {
      io.disconnectSockets();
      link.block(false);
    });
    await until(() => socket.disconnected);
    await root.close();
    assert.deepEqual([...socket.names, ...errors.map(({ event }) => event)], sent);
    assert.equal(errors[0].code, "queue_full");
  });
}

test("queueBytesMax closes a connection whose packets pile up after a pending broadcast", async (t) => {
  const link = await proxy(t, nodes[0]), one = await server(t, { nodes: [link.address], channel: newChannel(), queueBytesMax: 50_000 });
  const socket = await visitor(t, one), [own] = one.io.sockets.sockets.values();
  link.block(true);
  one.io.emit("pending");
  await until(() => own.emit("direct", "x".repeat(5000)) && socket.disconnected).finally(() => link.block(false));
  assert.deepEqual([socket.names, one.errors.map(({ code }) => code)], [[], ["queue_full"]]);
});

test("io.close() waits for the last broadcasts of every namespace, and closes their adapters", async (t) => {
  const channel = newChannel(), [leaving, staying] = [await server(t, { channel }), await server(t, { channel })];
  const nsp = leaving.io.of("/last").on("connection", (socket) => socket.on("disconnect", () => nsp.emit("left")));
  await visitor(t, leaving, "/last");
  const socket = await visitor(t, staying, staying.io.of("/last").name);
  nsp.emit("goodbye");
  await new Promise((resolve) => leaving.io.close(resolve));
  assert.equal(nsp.adapter.hub.channel.closed, true);
  await until(() => socket.names.length === 2);
});

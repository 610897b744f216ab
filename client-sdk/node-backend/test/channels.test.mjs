// `useRoomcast` while streams break, connections move and nodes die. Needs ROOMCAST_BIN.
import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { Server } from "socket.io";
import { io as connect } from "socket.io-client";
import { useRoomcast } from "../dist/esm/index.js";
import { proxy, visitor } from "./adapters.mjs";
import { ownNodes, ROLLBACKS } from "./own_nodes.mjs";
import { application, sleep, until } from "./world.mjs";

const at = (address) => ({ port: address.split(":")[1] });
const range = (length) => Array.from({ length }, (_, index) => index);

/** Responds to each event on every path. The mixture depends on the event's number. */
function respond(io) {
  io.on("connection", (socket) => {
    let sent = 0, acknowledged = 0;
    socket.join(`room ${socket.id}`);
    socket.on("next", (number, ack) => {
      if (number % 2) socket.emit("direct", sent++);
      if (number % 5 === 0) io.to(`room ${socket.id}`).emit("logged", sent++);
      if (number % 3 === 0) socket.emit("question", sent++, () => acknowledged++);
      ack(sent++, number);
    });
    socket.on("count", (ack) => ack(acknowledged));
  });
}

/** Sends events until `trouble` has passed, and checks that everything arrived once and in order, in both directions. */
async function converse(socket, trouble) {
  let isOver = false, count = 0, questions = 0;
  const acked = [];
  trouble.finally(() => { isOver = true; });
  socket.on("question", (_, ack) => ack(questions++));
  while (!isOver && count < 100_000) {
    socket.emit("next", count++, (value, number) => acked.push(number) && socket.values.push(value));
    await sleep(count - acked.length > 10 ? 100 : 3);
  }
  await until(() => acked.length === count || socket.disconnected, 60_000);
  assert.deepEqual(acked, range(count));
  assert.deepEqual(socket.values, range(socket.values.length));
  assert.equal(await socket.emitWithAck("count"), questions);
}

for (const server of [{}, { connectionStateRecovery: {} }]) {
  test(`broken streams and moving connections lose and reorder nothing ${JSON.stringify(server)}`, async (t) => {
    const { nodes, clients } = await ownNodes(3), proxies = await Promise.all(nodes.map((node) => proxy(t, node)));
    await application(t, respond, { nodes: proxies.map(({ address }) => address) }, server);
    const trouble = (async () => {
      for (const round of range(12)) {
        await sleep(100 + 30 * round);
        for (const { block } of proxies) block(false);
      }
    })();
    await Promise.all(range(12).map(async (index) => {
      await sleep(200 * index);
      // The upgrade goes to another node, so the connection moves.
      const moving = { transports: ["polling", "websocket"], transportOptions: { websocket: at(clients[(index + 1) % 3]) } };
      await converse(await visitor(t, at(clients[index % 3]), "/", index % 2 ? moving : {}), trouble);
    }));
  });

  test(`after a node's death, old sockets end first and the others notice nothing ${JSON.stringify(server)}`, async (t) => {
    const { nodes, clients, kill } = await ownNodes(3), seen = range(6).map(() => []), spare = await proxy(t, nodes[1]);
    const setUp = (io) => {
      respond(io);
      io.on("hello", (ack) => ack("hello"));
      io.on("connection", (socket) => {
        const events = seen[socket.handshake.auth.user];
        events?.push("online");
        socket.on("disconnect", () => events?.push("offline"));
      });
    };
    // One process is connected to the node that dies.
    spare.block(true);
    const io = await application(t, setUp, { nodes: [nodes[0], spare.address] }, server);
    spare.block(false);
    await application(t, setUp, { nodes: [nodes[2]] }, server);
    const returning = { reconnection: true, reconnectionDelay: 50 };
    const victims = await Promise.all(range(6).map((user) => visitor(t, at(clients[0]), "/", { ...returning, auth: { user } })));
    const others = await Promise.all(range(6).map((index) => visitor(t, at(clients[1 + index % 2]))));
    for (const victim of victims) victim.io.uri = `http://${clients[1]}`;
    const trouble = (async () => {
      await sleep(200);
      const [, , acks] = await Promise.all([kill(0), io.fetchSockets(), io.serverSideEmitWithAck("hello")]);
      assert.deepEqual(acks, ["hello"]);
      await until(() => seen.every(({ length }) => length >= 3) && victims.every(({ connected }) => connected));
    })();
    await Promise.all(others.map((socket) => converse(socket, trouble)));
    for (const events of seen) assert.deepEqual(events, ["online", "offline", "online"]);
    assert.deepEqual((await io.fetchSockets()).map(({ id }) => id).sort(), [...victims, ...others].map(({ id }) => id).sort());
  });
}

test("a client that does not read gets everything before its disconnect", async (t) => {
  const { nodes, clients } = await ownNodes(1), io = await application(t, () => undefined, { nodes, namespaces: ["/"] });
  const client = await visitor(t, at(clients[0])), socket = io.sockets.sockets.get(client.id), { ws } = client.io.engine.transport;
  ws.pause();
  for (const index of range(20)) (index % 2 ? io : socket).emit("part", index, Buffer.alloc(index % 2 ? 1000 : 1_200_000));
  socket.disconnect(true);
  await io.fetchSockets();
  ws.resume();
  await once(client, "disconnect");
  await until(() => client.values.length === 20);
  assert.deepEqual(client.values, range(20));
});

test("a process keeps its sockets and its server-side events when its node hangs", async (t) => {
  const { nodes, clients, processes } = await ownNodes(3), spare = await proxy(t, nodes[1]), heard = [];
  spare.block(true);
  const io = await application(t, respond, { nodes: [nodes[0], spare.address] });
  spare.block(false);
  io.on("hello", (number) => heard.push(number));
  const socket = await visitor(t, at(clients[2])), other = await application(t, respond, { nodes: [nodes[2]] });
  await converse(socket, (async () => {
    processes[0].kill("SIGSTOP");
    for (const number of range(10)) await sleep(400, other.serverSideEmit("hello", number));
    await until(() => heard.length === 10);
  })());
  assert.deepEqual(heard.sort(), range(10));
});

test("the data of a socket that has ended is not retried", async (t) => {
  const { nodes, clients } = await ownNodes(1), errors = [];
  const setUp = (io) => io.on("connection", (socket) => socket.on("disconnect", () => { socket.data.hasLeft = true; }));
  const io = await application(t, setUp, { nodes, onError: (error) => errors.push(error) }, { connectionStateRecovery: {} });
  const backend = async () => (await (await globalThis.fetch(`http://${nodes[0]}/v1/status`)).json()).backends[0]?.id;
  const before = await backend();
  (await visitor(t, at(clients[0]))).disconnect();
  // Retries would make the process open another stream.
  await sleep(3000);
  assert.deepEqual([await backend(), await io.fetchSockets(), errors], [before, [], []]);
});

for (const [rollback, save, load] of ROLLBACKS) {
  test(`after ${rollback}, a socket that cannot resume ends before its successor connects`, async (t) => {
    const { nodes, clients, [save]: backup, [load]: restore } = await ownNodes(1), seen = [];
    const io = await application(t, (server) => server.on("connection", (socket) => {
      seen.push("online");
      socket.on("disconnect", () => seen.push("offline"));
    }), { nodes }, { connectionStateRecovery: {} });
    const user = await visitor(t, at(clients[0]), "/", { reconnection: true, reconnectionDelay: 50, reconnectionDelayMax: 100 });
    await backup();
    await Promise.all([once(user, "later"), io.emit("later")]);
    await restore();
    await until(() => seen.length === 3);
    assert.deepEqual(seen, ["online", "offline", "online"]);
  });
}

test("a new process does not list the sockets of a node that died before its start", async (t) => {
  const { nodes, clients, kill } = await ownNodes(3), options = { nodes: [nodes[1]] };
  await application(t, () => undefined, { ...options, namespaces: ["/"] });
  const [, survivor] = await Promise.all([0, 2].map((index) => visitor(t, at(clients[index]))));
  await kill(0);
  const io = await application(t, () => undefined, { ...options, namespaces: ["/"] });
  await sleep(1700);
  assert.deepEqual((await io.fetchSockets()).map(({ id }) => id), [survivor.id]);
});

test("a middleware that exceeds the call timeout is reported", async (t) => {
  const { nodes, clients } = await ownNodes(1, { flags: ["--backend-call-timeout", "12s"] }), errors = [];
  await application(t, (io) => io.use(() => undefined), { nodes, onError: (error) => errors.push(error) });
  const user = connect(`http://${clients[0]}`, { reconnection: false });
  t.after(() => user.disconnect());
  assert.match((await until(() => errors[0], 30_000)).message, /backend_call_timeout/);
});

test("an application with a token for only its namespace leaves the main namespace to the nodes, also while it starts", async (t) => {
  const token = "1".repeat(64), errors = [];
  const { nodes, port } = await ownNodes(1, { settings: { backends: { "/chat": "chat" } }, tokens: `chat backend,read,/chat ${token}\n` });
  const io = new Server(), roomcast = useRoomcast(io, { nodes, token, onError: (error) => errors.push(error) });
  t.after(() => io.close());
  await sleep(200);
  io.of("/chat").on("connection", () => undefined);
  await roomcast.start();
  await visitor(t, { port }, "/chat");
  assert.equal((await (await visitor(t, { port })).timeout(5000).emitWithAck("join", "news")).ok, true);
  assert.deepEqual(errors, []);
});

for (const declared of ["/chat", /^\/ch\w+$/]) {
  test(`processes with only ${declared} notify each other of a dead node`, async (t) => {
    const token = "1".repeat(64), steps = [];
    const cluster = await ownNodes(3, { settings: { backends: { "/ch*": "chat" } }, tokens: `chat backend,read,/ch* ${token}\n` });
    const start = (onDisconnect) => application(t, (io) => io.of(declared).on("connection", (socket) => {
      socket.on("disconnect", onDisconnect);
    }), { nodes: cluster.nodes.slice(1), token });
    const first = await start(() => steps.push("disconnect"));
    await visitor(t, cluster, "/chat");
    const second = await start(() => undefined), { uplink } = first.of("/chat").adapter;
    // Without its own timers, the first process depends on the second.
    t.mock.method(uplink.routes, "startTimers", () => undefined);
    await until(() => second.sockets.adapter.uplink.routes.routes.size === 3);
    await cluster.kill(0);
    await until(() => steps.includes("disconnect"));
  });
}

test("a namespace that the token does not allow leaves the other namespaces served", { timeout: 30_000 }, async (t) => {
  const token = "1".repeat(64), backends = { "/b": "limited", "/late": "limited" };
  const { nodes, clients } = await ownNodes(1, { settings: { backends }, tokens: `limited backend,read,/b,/late ${token}\n` });
  const start = (...names) => {
    const io = new Server(), errors = [], { start: ready } = useRoomcast(io, { nodes, token, onError: ({ message }) => errors.push(message) });
    t.after(() => io.close());
    for (const name of names) io.of(name).on("connection", () => undefined);
    return { io, ready, rejected: () => errors.flatMap((text) => /"(.*)" is not served/.exec(text)?.[1] ?? []) };
  };
  const connects = async (namespace) => {
    const socket = connect(`http://${clients[0]}${namespace}`, { forceNew: true, transports: ["websocket"] });
    t.after(() => socket.disconnect());
    await until(() => socket.connected);
    socket.disconnect();
  };
  const long = `/${"long".repeat(60)}`, mixed = start("/", /^\/b/, "/b", long);
  await mixed.ready();
  await connects("/b");
  assert.deepEqual(await mixed.io.fetchSockets(), [], "the Admin UI reads every namespace");
  for (const name of ["/other", "/late"]) mixed.io.of(name);
  await mixed.ready();
  await connects("/late");
  assert.deepEqual(mixed.rejected(), ["/", "/b*", long, "/other"]);
  await mixed.io.close();

  const none = start("/", "/other");
  for (let i = 0; i < 2; i++) await assert.rejects(none.ready(), { code: "forbidden", message: /none of the application's namespaces/ });

  const late = start();
  await late.ready();
  late.io.of("/b");
  await late.ready();
  await connects("/b");
});

test("a namespace is served whenever the document gives it to the token, and its absence disturbs no other", { timeout: 120_000 }, async (t) => {
  const token = "1".repeat(64), errors = [], own = (...names) => ({ settings: { backends: Object.fromEntries(names.map((name) => [name, "shop"])) } });
  const cluster = await ownNodes(1, { mode: "production", tokens: `shop backend,read ${token}\n`, ...own("/a") });
  const io = new Server(), { start } = useRoomcast(io, { nodes: cluster.nodes, token, onError: ({ message }) => errors.push(message) });
  t.after(() => io.close());
  for (const name of ["/a", "/b"]) io.of(name).on("connection", (socket) => socket.on("echo", (value, ack) => ack(value)));
  const rejected = () => errors.flatMap((text) => /"(.*)" is not served: the token shop does not own/.exec(text)?.[1] ?? []);
  const isServed = async (name) => assert.equal(await (await visitor(t, cluster, name, { reconnection: true })).timeout(20_000).emitWithAck("echo", 1), 1);
  await start();
  const steady = await visitor(t, cluster, "/a");
  // The package asks for the other namespace again in this time.
  await sleep(6000);
  assert.deepEqual([await steady.timeout(20_000).emitWithAck("echo", 1), rejected()], [1, ["/b"]]);

  await cluster.apply(own("/a", "/b"));
  await isServed("/b");
  await cluster.apply(own("/other"));
  await until(() => errors.some((text) => text.includes("none of the application's namespaces")));
  await cluster.apply(own("/a", "/b"));
  await Promise.all(["/a", "/b"].map(isServed));
  assert.deepEqual(rejected().sort(), ["/a", "/b", "/b"]);
});

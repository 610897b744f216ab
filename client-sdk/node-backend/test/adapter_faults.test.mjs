// The adapter and the emitter on clusters that fail, forget or are restored. Needs ROOMCAST_BIN.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { test } from "node:test";
import { createServer } from "node:tls";
import { Emitter } from "../dist/esm/index.js";
import { Follower } from "../dist/esm/follower.js";
import { Nodes } from "../dist/esm/nodes.js";
import { CHANNEL, proxy, recover, RECOVERY, server, visitor } from "./adapters.mjs";
import { ownNodes, ROLLBACKS, UNOWNED } from "./own_nodes.mjs";
import { application, freePort, program, sleep, until, warnings } from "./world.mjs";

const SHORT_RETENTION = { settings: { retention: "5s", retention_min: "5s" } };
const RECONNECT = { reconnection: true, reconnectionDelay: 50, reconnectionDelayMax: 200 };

/** Publishes an event, and waits until the retention has removed it. */
async function outlastRetention([node]) {
  const emitter = new Emitter({ nodes: [node] }, CHANNEL);
  emitter.to("probe").emit("probe", {});
  await emitter.close();
  await until(async () => {
    await sleep(200);
    const response = await globalThis.fetch(`http://${node}/v1/history?namespace=${CHANNEL}&room=probe`);
    return !(await response.json()).events.length;
  }, 90_000);
}

test("300 clients that heard nothing for longer than the retention survive their server", async (t) => {
  // All clients must recover within the retention, also on a busy machine.
  const { nodes } = await ownNodes(1, { settings: { retention: "30s", retention_min: "30s" } }), port = await freePort();
  const killed = await program(t, "keeper.mjs", { PORT: port, CHANNEL, ROOMCAST_NODES: nodes.join() });
  const other = await server(t, { nodes }, RECOVERY);
  const sockets = await Promise.all(Array.from({ length: 300 }, () => visitor(t, { port })));
  other.io.emit("hello");
  await until(() => sockets.every(({ names }) => names.length));
  await outlastRetention(nodes);
  killed.kill("SIGKILL");
  await once(killed, "exit");
  other.io.to("all").emit("missed");
  for (const back of await Promise.all(sockets.map((socket) => recover(t, other, socket)))) {
    assert.deepEqual([back.recovered, back.names], [true, ["missed"]]);
  }
});

test("a gap in the log disconnects the clients, and they do not recover", async (t) => {
  const { nodes } = await ownNodes(1, SHORT_RETENTION), link = await proxy(t, nodes[0]);
  const [cut, other] = [await server(t, { nodes: [link.address] }, RECOVERY), await server(t, { nodes }, RECOVERY)];
  const socket = await visitor(t, cut);
  other.io.emit("hello");
  await once(socket, "hello");
  link.block(true);
  other.io.emit("lost");
  await outlastRetention(nodes);
  link.block(false);
  await until(() => socket.disconnected);
  assert.equal((await recover(t, cut, socket)).recovered, false);
  assert.deepEqual(cut.errors.map(({ code }) => code), ["gap"]);
});

test("a server that dies with its queue during an outage is a gap, also for a client that is away", async (t) => {
  const cluster = await ownNodes(1), { nodes } = cluster, port = await freePort(), heartbeatTimeout = 7000;
  const killed = await program(t, "keeper.mjs", { PORT: port, CHANNEL, ROOMCAST_NODES: nodes.join() });
  const other = await server(t, { nodes, heartbeatInterval: 200, heartbeatTimeout }, RECOVERY);
  const [sender, staying, away] = [await visitor(t, { port }), await visitor(t, other), await visitor(t, other)];
  await until(async () => await other.io.sockets.adapter.serverCount() === 2);
  other.io.emit("hello");
  await until(() => staying.names.length && away.names.length);
  away.io.engine.close();
  await cluster.kill(0);
  sender.emit("say", "lost");
  await sleep(heartbeatTimeout + 1000);
  killed.kill("SIGKILL");
  await cluster.start(0);
  await until(() => staying.disconnected, 60_000);
  for (const socket of [staying, away]) assert.equal((await recover(t, other, socket)).recovered, false);
  assert.deepEqual(other.errors.map(({ code }) => code), ["gap"]);
});

test("hung and killed nodes lose no event and fail no request", async (t) => {
  const cluster = await ownNodes(3), { nodes, processes } = cluster, emitter = new Emitter({ nodes, channel: CHANNEL });
  const both = [await server(t, { nodes }), await server(t, { nodes })], [{ io, errors }] = both;
  const sockets = [await visitor(t, both[0]), await visitor(t, both[1])], sent = [];
  await until(async () => await io.sockets.adapter.serverCount() === 2);
  const check = async () => {
    for (let i = 0; i < 20; i++) io.emit("n", sent.push(sent.length + 1));
    assert.equal((await io.fetchSockets()).length, 2);
    for (let i = 0; i < 20; i++) emitter.emit("n", sent.push(sent.length + 1));
    await until(() => sockets.every(({ values }) => values.length >= sent.length));
  };
  for (const node of processes) {
    node.kill("SIGSTOP");
    await check().finally(() => node.kill("SIGCONT"));
  }
  for (const i of nodes.keys()) {
    await Promise.all([check(), cluster.kill(i)]);
    await cluster.start(i);
  }
  await emitter.close();
  assert.deepEqual([...sockets.map(({ values }) => values), errors], [sent, sent, []]);
});

for (const [rollback, save, load] of ROLLBACKS) {
  test(`adapter, emitter and useRoomcast continue after ${rollback}, and no client recovers with a gap`, async (t) => {
    const cluster = await ownNodes(1), { nodes } = cluster, emitter = new Emitter({ nodes, channel: CHANNEL, bridge: true });
    const one = await server(t, { nodes }, RECOVERY), app = await application(t, () => undefined, { nodes, namespaces: ["/"] }, RECOVERY);
    const sockets = [await visitor(t, one, "/", RECONNECT), await visitor(t, cluster, "/", RECONNECT)], away = await visitor(t, one);
    const arrived = (name) => until(() => sockets.every(({ names }) => names.includes(name)));
    const broadcast = (name) => {
      for (const io of [one.io, app]) io.emit(name);
      return arrived(name);
    };
    await Promise.all([broadcast("before"), once(away, "before")]);
    away.io.engine.close();
    emitter.to("nobody").emit("opens the connection");
    await emitter.flush();
    await cluster[save]();
    await broadcast("discarded");
    const ids = sockets.map(({ id }) => id);
    await cluster[load]();
    await until(() => sockets.every(({ connected, id }) => connected && !ids.includes(id)));
    assert.deepEqual([...sockets, await recover(t, one, away)].map(({ recovered }) => Boolean(recovered)), [false, false, false]);

    // The new session recovers, although its client still has an offset of the old log.
    sockets[0].io.engine.close();
    await broadcast("after");
    assert.equal(sockets[0].recovered, true);
    emitter.emit("worker");
    await emitter.close();
    await arrived("worker");
    for (const { names } of sockets) assert.deepEqual(names, ["before", "discarded", "after", "worker"]);
  });
}

test("the documented scopes suffice, and a rejected event blocks nothing", async (t) => {
  const [worker, token] = ["1", "2"].map((digit) => digit.repeat(64));
  const tokens = `worker publish ${worker}\nserver publish,read ${token}\n`;
  const { nodes } = await ownNodes(1, { tokens, settings: { ...UNOWNED, event_bytes_max: 10_000 } });
  const one = await server(t, { nodes, token }), socket = await visitor(t, one), emitter = new Emitter({ nodes, channel: CHANNEL, token: worker });
  emitter.emit("worker");
  await emitter.close();
  await until(() => socket.names.length);
  for (const size of [20_000, 600_000]) one.io.emit("large", "x".repeat(size));
  one.io.sockets.sockets.get(socket.id).emit("next");
  await once(socket, "next");
  assert.deepEqual([socket.names, one.errors.map(({ event }) => event)], [["worker", "next"], ["large", "large"]]);
});

test("a token for only its channel lets an emitter reach only that channel", async (t) => {
  const [token, worker, publisher] = ["1", "2", "3"].map((digit) => digit.repeat(64)), channel = "/acme-adapter";
  const tokens = `server publish,read,${channel} ${token}\nworker publish,sockets,read,${channel} ${worker}\npublisher publish ${publisher}\n`;
  const { nodes } = await ownNodes(1, { tokens, settings: UNOWNED });
  const failures = async (options) => {
    const errors = [], emitter = new Emitter({ nodes, channel, token: worker, onError: ({ code }) => errors.push(code), ...options });
    emitter.socketsJoin("room");
    emitter.to("room").emit("event");
    await emitter.close();
    await sleep(0);
    return errors;
  };
  const socket = await visitor(t, await server(t, { nodes, token, channel }));
  assert.deepEqual(await failures(), []);
  await until(() => socket.names.length);
  assert.deepEqual(await failures({ channel: false }), ["forbidden", "forbidden"]);
  assert.deepEqual(await failures({ channel: "/other" }), ["forbidden", "forbidden"]);
  assert.deepEqual(await failures({ token: publisher, bridge: true }), ["forbidden"], "the join lacks its scope");
});

test("the emitter, the adapter and its reader name a certificate error, once each", async (t) => {
  const flags = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=localhost -keyout - -out -";
  const pem = execFileSync("openssl", flags.split(" "), { stdio: "pipe" }), seen = warnings(t);
  const untrusted = async () => {
    const listener = createServer({ key: pem, cert: pem }).listen(0, "127.0.0.1").unref();
    await once(listener, "listening");
    return { nodes: [`https://127.0.0.1:${listener.address().port}`] };
  };
  const options = [await untrusted(), await untrusted(), await untrusted()];
  const emitter = new Emitter({ ...options[0], onError: () => undefined });
  emitter.emit("event");
  await server(t, options[1]);
  const follower = new Follower(new Nodes(options[2]), "/", "", () => undefined);
  t.after(() => {
    emitter.outbox.stop();
    follower.close();
  });
  const counts = () => options.map(({ nodes: [node] }) => seen.filter((text) => text.includes(new URL(node).host) && /certificate.* is retried/.test(text)).length);
  await until(() => counts().every(Boolean));
  await sleep(1000);
  assert.deepEqual(counts(), [1, 1, 1]);
});

// The backend contract, for what only this package has: its kinds of guards, handlers, stops and connections.
import assert from "node:assert/strict";
import { once } from "node:events";
import { Agent, createServer, get } from "node:http";
import { createServer as createTcpServer } from "node:net";
import { describe, test } from "node:test";
import { Server } from "socket.io";
import { io as connect } from "socket.io-client";
import { Processes } from "../dist/esm/backend/processes.js";
import { createAdapter, Emitter, useRoomcast } from "../dist/esm/index.js";
import { Nodes } from "../dist/esm/nodes.js";
import { proxy } from "./proxy.mjs";
import { application, client, heard, nodes, ports, program, sleep, stranger, survive, until } from "./world.mjs";

const secret = new Error("cannot connect to postgres://shop:example-password@db");
const throws = () => { throw secret; };
const rejects = async () => throws(await null);
const responds = (status) => (_, response) => response.writeHead(status).end(secret.message);
const listen = (http) => once(http.listen(0, "127.0.0.1"), "listening");

/** The stage that fails once, how it fails, and the client's `connect_error` if that is final. */
const FAILURES = [
  ...["engine", "allowRequest", "use"].flatMap((stage) => [[stage, throws], [stage, rejects]]),
  ["engine", (_, __, next) => next(secret)],
  ["engine", (_, __, next) => next(secret.message)],
  ["engine", responds(503)],
  ["engine", responds(429)],
  ["engine", responds(401), "refused by a middleware of the engine"],
  ["allowRequest", (_, decide) => decide(secret, false)],
  ["allowRequest", (_, decide) => decide(String(secret), false)],
  ["allowRequest", (_, decide) => decide("members only", false), "members only"],
  ["allowRequest", (_, decide) => decide(null, false), "Forbidden"],
  ["use", (socket) => socket.conn.close()],
  ["use", (_, next) => next(new Error("sign in first")), "sign in first"],
];

test("only a deliberate rejection is final, and only its text reaches the client", async (t) => {
  const uncaught = survive(t, secret), causes = [], served = new Set(), pending = new Map(FAILURES.entries());
  const failing = (stage, usual) => (...args) => {
    const index = Number((args[0].request ?? args[0]).headers["x-case"]), [at, fail] = pending.get(index) ?? [];
    return (at === stage && pending.delete(index) ? fail : usual)(...args);
  };
  const use = failing("use", (_, next) => next()), serve = ({ id }) => served.add(id);
  await application(t, (io) => {
    io.engine.use(failing("engine", (_, __, next) => next()));
    io.of("/sync").use(use).on("connection", serve);
    io.of(/^\/async$/).use(async (...args) => use(...args)).on("connection", async (socket) => serve(socket));
  }, { onError: ({ cause }) => causes.push(cause) }, { allowRequest: failing("allowRequest", (_, decide) => decide(null, true)) });
  const outcomes = await Promise.all(FAILURES.map(async ([, fail], index) => {
    const socket = stranger(t, fail === rejects ? "/async" : "/sync", { extraHeaders: { "x-case": index } }), errors = heard(socket, "connect_error");
    await until(() => served.has(socket.id) || !socket.active);
    return errors[0]?.message;
  }));
  assert.deepEqual(outcomes, FAILURES.map(([, , message]) => message));
  assert.deepEqual([causes.filter((cause) => String(cause).includes(secret.message)).length, uncaught.length], [8, 2]);
});

test("a close waits for the work of old waitUntil calls, and reports the end of the grace period", async (t) => {
  const errors = [], options = { gracePeriodMs: 50, onError: ({ message }) => errors.push(message) };
  assert.throws(() => useRoomcast(new Server(), { nodes, gracePeriodMs: "5s" }), /`gracePeriodMs` is '5s'; expected/);
  const io = await application(t, (_, { waitUntil }) => {
    const { mock } = t.mock.method(Date, "now", () => 0);
    void waitUntil(new Promise(() => undefined));
    mock.restore();
  }, options);
  await io.close();
  assert.match(errors.join(), /unfinished handlers; gracePeriodMs is 50/);
});

describe("in namespaces of their own", { concurrency: true }, () => {
  test("an adoption outlasts a failing middleware, and mutes only the handler itself", async (t) => {
    const first = await application(t, (io) => io.of("/adopted"), { adopt: true }), user = await client(t, "/adopted");
    const lines = heard(user, "line"), disconnects = heard(user, "disconnect");
    await until(() => first.of("/adopted").sockets.size);
    await first.close();
    user.emit("line", "event");
    let failures = 2;
    await application(t, (io) => {
      const say = (line) => io.of("/adopted").emit("line", line);
      io.engine.use((_, __, next) => next(failures-- > 0 ? secret : undefined));
      io.of("/adopted").on("connection", async (socket) => {
        socket.on("line", say);
        say("handler");
        setTimeout(say, 1, "timer");
        void (async () => say(await sleep(1) ?? "loop"))();
        await (async () => say(await sleep(1) ?? "awaited function"))();
        say("handler after an await");
      });
    }, { adopt: true, onError: () => undefined });
    await until(() => lines.length >= 3);
    user.emit("line", "last");
    await until(() => lines.includes("last"));
    assert.deepEqual([lines.sort(), disconnects], [["event", "last", "loop", "timer"], []]);
  });

  test("an adoption mutes the callbacks of a plain handler that emit through its socket", async (t) => {
    const first = await application(t, (io) => io.of("/plain"), { adopt: true });
    const lines = [await client(t, "/plain"), await client(t, "/plain")].map((user) => heard(user, "line"));
    await until(() => first.of("/plain").sockets.size === 2);
    await first.close();
    await application(t, (io) => io.of("/plain").on("connection", (socket) => {
      void sleep(1).then(() => {
        for (const target of [socket, socket.broadcast, socket.nsp.to(socket.id)]) target.emit("line", "joined");
        const timer = globalThis.setInterval(() => {
          globalThis.clearInterval(timer);
          socket.broadcast.emit("line", "interval");
          socket.nsp.emit("line", "last");
        }, 1);
      });
    }), { adopt: true });
    await until(() => lines.every(({ length }) => length >= 3));
    for (const all of lines) assert.deepEqual(all.sort(), ["interval", "last", "last"]);
  });

  test("after its HTTP server has closed, a process can still broadcast, and then exits", async (t) => {
    await application(t, (io) => io.of("/after-close"));
    const counts = heard(await client(t, "/after-close"), "sockets"), child = await program(t, "http_closer.mjs");
    await until(() => counts.length && child.exitCode !== null);
    assert.deepEqual([counts, child.exitCode], [[1], 0]);
  });

  test("servers that share an HTTP server follow it through a failed listen, but a closed server stays closed", async (t) => {
    const http = createServer(), taken = createServer(), served = [];
    const start = (name, path) => application(t, (io) => {
      io.attach(http, { path }).of(path).on("connection", () => served.push(name));
    });
    const old = await start("old", "/shared-a");
    await start("other", "/shared-b");
    await listen(taken.unref());
    await once(http.listen(taken.address().port, "127.0.0.1"), "error");
    await listen(http.close());
    await old.close();
    await start("new", "/shared-a");
    await listen(http);
    await client(t, "/shared-b");
    for (let count = 0; count < 6; count++) await client(t, "/shared-a");
    await until(() => served.length >= 7);
    assert.deepEqual(new Set(served), new Set(["other", "new"]));
  });

  test("a proxied client cannot hold a closed HTTP server open", async (t) => {
    const http = createServer(), agent = new Agent({ keepAlive: true, maxSockets: 1 });
    t.after(() => agent.destroy());
    await application(t, (io) => listen(io.attach(http).httpServer), { clients: ports[0], namespaces: ["/"] });
    const url = `http://127.0.0.1:${http.address().port}/socket.io/?EIO=4&transport=polling`;
    let isClosed = false;
    // The connection is busy when the server closes, and it carries a handshake afterwards.
    http.once("request", (_, response) => {
      http.close(() => { isClosed = true; });
      setTimeout(() => response.end(), 500);
    });
    const request = (to) => once(get(to, { agent }), "response").then(([response]) => response.resume(), () => undefined);
    await request(new URL("/", url));
    await until(() => request(url).then(() => isClosed || sleep(200)));
  });

  test("closing the HTTP server waits for handlers, and listening serves clients again", async (t) => {
    const http = createServer(), steps = [];
    await application(t, (io, { waitUntil }) => {
      io.attach(http).of("/http").on("connection", (socket) => socket.on("work", () => {
        void waitUntil(sleep(4000).then(() => steps.push("finished")));
        http.close(() => steps.push("closed"));
      }));
      return listen(http);
    });
    const user = (await client(t, "/http")).emit("work");
    await until(() => steps.length === 2);
    assert.deepEqual([steps, user.connected], [["finished", "closed"], false]);
    await listen(http);
    await until(() => user.connected);
  });

  test("a close waits for the callback-style handler of a socket that has ended", async (t) => {
    let hasEnded = false, hasFinished = false;
    const io = await application(t, (server) => server.of("/callback").on("connection", (socket) => socket.on("work", (ack) => {
      socket.on("disconnect", () => {
        hasEnded = true;
        setTimeout(() => ack(hasFinished = true), 1000);
      });
    })));
    (await client(t, "/callback")).emit("work", () => undefined).disconnect();
    await until(() => hasEnded);
    await io.close();
    assert.ok(hasFinished);
  });

  test("fetchSockets leaves a hung node while the stream is healthy", async (t) => {
    const balancer = await proxy(() => nodes[0]), io = await application(t, () => undefined, { nodes: [balancer.address], namespaces: ["/"] });
    balancer.silentConnects = 1;
    let sockets;
    void io.of("/empty").fetchSockets().then((found) => { sockets = found; });
    await until(() => sockets);
  });

  test("an abandoned connection to a hung node is closed", async (t) => {
    const hung = createTcpServer().unref();
    await listen(hung);
    const node = new Nodes({ nodes: [`https://localhost:${hung.address().port}`] }).dial();
    node.api.History({}, () => undefined);
    const [socket] = await once(hung, "connection");
    t.after(() => socket.destroy());
    await once(socket.on("error", () => undefined), "data");
    node.close();
    await until(() => socket.destroyed);
  });

  for (const hangsAtStart of [true, false]) {
    test(`every part leaves a node that hangs behind one address ${hangsAtStart ? "from the start" : "later"}`, async (t) => {
      const namespace = `/hung-${hangsAtStart}`, channel = `${namespace}-channel`, http = createServer();
      const balancers = await Promise.all([0, 1, 2].map(() => proxy(() => nodes[0])));
      const options = balancers.map((balancer) => ({ nodes: [Object.assign(balancer, { silentConnects: Number(hangsAtStart) }).address], channel }));
      const adapter = new Server(http, { adapter: createAdapter({ ...options[0], bridge: true }) });
      t.after(() => adapter.close());
      adapter.of(namespace);
      await listen(http);
      const backend = await application(t, (io) => io.of(namespace), { ...options[1], bridge: true });
      const users = [stranger(t, namespace), connect(`http://127.0.0.1:${http.address().port}${namespace}`, { transports: ["websocket"] })];
      t.after(() => users[1].disconnect());
      await until(() => users.every(({ connected }) => connected));
      const emitter = new Emitter({ ...options[2], bridge: true }), lines = users.map((user) => heard(user, "line"));
      const everyPartReachesBoth = async () => {
        for (const [index, part] of [adapter, backend, emitter].entries()) part.of(namespace).emit("line", index);
        await until(() => lines.every(({ length }) => length >= 3));
        for (const all of lines) assert.deepEqual(all.splice(0).sort(), [0, 1, 2]);
      };
      await everyPartReachesBoth();
      if (!hangsAtStart) {
        for (const balancer of balancers) balancer.silence();
        await everyPartReachesBoth();
      }
      await emitter.close();
    });
  }
});

test("fetchSockets has the handshakes of other processes, or else their shape", async (t) => {
  const first = await application(t, (io) => io.of("/handshakes").use(({ handshake }, next) => {
    Object.assign(handshake, { user: "ada", circular: handshake });
    next();
  }));
  const connect = () => client(t, "/handshakes", { auth: { token: "t" }, query: { q: "1" }, extraHeaders: { "x-a": "b" } });
  const [one, two] = [await connect(), await connect()], { sockets } = first.of("/handshakes");
  await until(() => sockets.size === 2);
  const second = await application(t, (io) => io.of("/handshakes")), fetch = async ({ id }) => (await second.of("/handshakes").in(id).fetchSockets())[0];
  const { handshake } = await until(async () => (await fetch(one))?.handshake.issued && fetch(one));
  assert.deepEqual(handshake, JSON.parse(JSON.stringify({ ...sockets.get(one.id).handshake, circular: undefined })));
  assert.deepEqual([handshake.auth, handshake.query.q, handshake.headers["x-a"], handshake.user], [{ token: "t" }, "1", "b", "ada"]);

  // A blocked process does not respond.
  t.mock.method(Processes.prototype, "handle", () => undefined);
  const shapeOf = (object) => Object.fromEntries(Object.entries(object).map(([name, value]) => [name, typeof value]));
  assert.deepEqual(shapeOf({ ...(await fetch(two)).handshake, user: "" }), shapeOf(handshake));
});

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { test } from "node:test";
import { Server } from "socket.io";
import { io as connect } from "socket.io-client";
import { createAdapter, useRoomcast } from "../dist/esm/index.js";
import { application, client, freePort, nodes, program, sleep, stranger, until, warnings } from "./world.mjs";

/** The names of the events that a client gets from now on. */
function names(socket) {
  const all = [];
  socket.onAny((name) => all.push(name));
  return all;
}

/** "connected", or the message of the `connect_error`. */
const outcome = (socket) => new Promise((resolve) => {
  socket.once("connect", () => resolve("connected"));
  socket.once("connect_error", ({ message }) => resolve(message));
});

for (const [namespace, server] of [["/plain", {}], ["/recovering", { connectionStateRecovery: {} }]]) {
  test(`a guest in the room named after a socket gets nothing that is meant for that socket (${namespace})`, async (t) => {
    const io = await application(t, (io) => {
      io.of(namespace).on("connection", (socket) => {
        socket.on("call", (method, room, ack) => {
          socket[method](room);
          ack();
        });
      });
    }, {}, server);
    const game = io.of(namespace), host = await client(t, namespace), guest = await client(t, namespace);
    const hostGot = names(host), guestGot = names(guest), { id } = host;
    await guest.emitWithAck("call", "join", id);
    await guest.emitWithAck("call", "join", "players");
    await guest.emitWithAck("call", "join", `roomcast:socket:${id}`);
    await host.emitWithAck("call", "leave", `roomcast:socket:${id}`);
    game.in("players").socketsJoin(`roomcast:socket:${id}`);

    const socket = game.sockets.get(id);
    host.on("question", (ack) => ack("host"));
    socket.emit("cards");
    socket.join("admins");
    socket.leave("players");
    game.to("admins").emit("for admins");
    game.local.to("admins").emit("for local admins");
    assert.equal(await socket.emitWithAck("question"), "host");
    game.to(id).emit("for the game");
    assert.deepEqual([...socket.rooms], [id, "admins"]);
    socket.disconnect();
    game.to("players").emit("last");
    await until(() => host.disconnected && (guestGot.includes("last") || guest.disconnected));
    assert.deepEqual(guestGot, ["for the game", "last"]);
    assert.deepEqual(hostGot, ["cards", "for admins", "for local admins", "question", "for the game"]);
  });
}

test("the events of a client that leaves at once are handled", async (t) => {
  const handled = [];
  await application(t, (io) => {
    io.of("/brief").on("connection", (socket) => socket.on("bye", (number) => handled.push(number)));
  });
  for (let i = 0; i < 10; i++) (await client(t, "/brief")).emit("bye", i).disconnect();
  await until(() => handled.length === 10);
});

const isOurs = (request) => request.headers.origin === "http://localhost:8001";
const allowRequest = (request, decide) => decide("foreign origin", isOurs(request));
const guards = {
  "allowRequest": [() => new Server({ allowRequest })],
  "allowRequest of a later attach": [() => new Server(), (io) => io.attach(createServer(), { allowRequest })],
  "an earlier engine middleware": [() => {
    const io = new Server(createServer());
    io.engine.use((request, response, next) => isOurs(request) ? next() : response.writeHead(403).end());
    return io;
  }, undefined, "refused by a middleware of the engine"],
};
Object.entries(guards).forEach(([name, [create, after, reason = "foreign origin"]], number) => {
  test(`${name} decides who connects`, async (t) => {
    const io = create(), namespace = `/guarded-${number}`;
    const roomcast = useRoomcast(io, { nodes });
    t.after(() => io.close());
    after?.(io);
    io.of(namespace).on("connection", () => undefined);
    await roomcast.start();
    const from = (origin) => outcome(stranger(t, namespace, { extraHeaders: { origin } }));
    assert.equal(await from("http://localhost:8002"), reason);
    assert.equal(await from("http://localhost:8001"), "connected");
  });
});

class User {
  name = "ada";
}
const demotions = {
  "sets": [(socket) => Object.assign(socket.data, { role: "guest", user: new User() }), { role: "guest", user: new User(), sum: 1 }],
  "deletes": [(socket) => delete socket.data.role, { user: { name: "ada" }, sum: 1 }],
  "copies": [(socket) => { socket.data = { ...socket.data, role: "guest" }; }, { role: "guest", user: { name: "ada" }, sum: 1 }],
  "replaces": [(socket) => { socket.data = new User(); }, new User()],
};
for (const [name, [demote, expected]] of Object.entries(demotions)) {
  test(`stored data does not undo what a middleware ${name} on resume`, async (t) => {
    const seen = [];
    await application(t, (io) => {
      io.of(`/${name}`).use((socket, next) => {
        if (seen.length) demote(socket);
        else Object.assign(socket.data, { role: "admin", user: new User(), sum: 1 });
        next();
      }).on("connection", (socket) => {
        seen.push(socket);
        socket.emit("hello");
      });
    }, {}, { connectionStateRecovery: {} });
    const one = stranger(t, `/${name}`);
    await once(one, "hello");
    one.io.engine.close();
    await until(() => seen.length === 2);
    assert.deepEqual([seen[1].recovered, seen[1].data], [true, expected]);
  });
}

/** An application whose users each get the events of their own room. */
async function withUsers(t, namespace, options) {
  const io = await application(t, (io) => io.of(namespace).use((socket, next) => {
    socket.data.user = socket.handshake.auth.user;
    next();
  }).on("connection", (socket) => {
    socket.join(`user:${socket.data.user}`);
    socket.emit("joined");
  }), { identity: (socket) => socket.data.user, ...options }, { connectionStateRecovery: {} });
  return io.of(namespace);
}

for (const [index, credentialsOf] of [({ auth }) => auth, ({ _pid, _lastOffset }) => ({ pid: _pid, offset: _lastOffset })].entries()) {
  test(`with \`identity\`, ${index ? "a session's ID" : "a subscriber's name"} resumes only for its own user`, async (t) => {
    const namespace = `/identity-${index}`, nsp = await withUsers(t, namespace);
    const signIn = async (auth) => {
      const socket = stranger(t, namespace, { auth, reconnection: false }), got = names(socket);
      await until(() => got.includes("joined"));
      return [socket, got];
    };
    const [ann] = await signIn({ user: "ann", ...!index && { subscriber: "phone", ack: "manual" } }), credentials = credentialsOf(ann);
    ann.io.engine.close();
    await until(() => !nsp.sockets.size);
    nsp.to("user:ann").emit("private");
    const [, bobGot] = await signIn({ ...credentials, user: "bob" });
    nsp.to("user:ann").emit("private");
    nsp.emit("last");
    await until(() => bobGot.includes("last"));
    assert.deepEqual(bobGot.filter((name) => name !== "roomcast:session"), ["joined", "last"]);
    const [, annGot] = await signIn({ ...credentials, user: "ann" });
    await until(() => annGot.filter((name) => name === "private").length === 2);
  });
}

/** Two servers with the adapter that share a channel and a list of banned users. */
async function servers(t, connectionStateRecovery = {}, channel = `/security-${Math.random()}`) {
  const banned = new Set();
  const start = async () => {
    const http = createServer().listen(0, "127.0.0.1");
    const io = new Server(http, { adapter: createAdapter({ nodes, channel, heartbeatInterval: 200 }), connectionStateRecovery });
    t.after(() => io.close());
    io.use((socket, next) => {
      socket.data.user = socket.handshake.auth.user;
      next(banned.has(socket.data.user) ? new Error("banned") : undefined);
    });
    io.on("connection", (socket) => socket.emit("hello"));
    await once(http, "listening");
    return { io, port: http.address().port };
  };
  return { banned, both: [await start(), await start()] };
}

function visitor(t, { port }, auth) {
  const socket = connect(`http://127.0.0.1:${port}`, { forceNew: true, transports: ["websocket"], reconnection: false, auth });
  t.after(() => socket.disconnect());
  return socket;
}

/** A connected client, and the credentials with which a client asks to recover its session. */
async function session(t, server, user) {
  const socket = visitor(t, server, { user });
  await once(socket, "hello");
  return [socket, { pid: socket._pid, offset: socket._lastOffset }];
}

test("with the adapter, a session that was ended on purpose is not recovered", async (t) => {
  const { banned, both } = await servers(t);
  for (const next of both) {
    const [ann, annsSession] = await session(t, both[0], "ann");
    ann.disconnect();
    await until(() => both[0].io.sockets.sockets.size === 0);
    const bob = visitor(t, next, { ...annsSession, user: "bob" });
    assert.equal(await outcome(bob), "connected");
    const { recovered, data } = next.io.sockets.sockets.get(bob.id);
    assert.deepEqual([recovered, data.user], [false, "bob"]);
    bob.disconnect();

    banned.clear();
    const [troll, trollsSession] = await session(t, both[0], "troll");
    banned.add("troll");
    next.io.in(troll.id).disconnectSockets(true);
    await once(troll, "disconnect");
    assert.equal(await outcome(visitor(t, next, { ...trollsSession, user: "troll" })), "banned");
  }
});

test("with the adapter, an earlier connection does not bring an ended session back", async (t) => {
  const { banned, both } = await servers(t);
  for (const next of both) {
    banned.clear();
    const [earlier, credentials] = await session(t, both[0], "troll");
    const later = visitor(t, next, { ...credentials, user: "troll" });
    await outcome(later);
    const socket = next.io.sockets.sockets.get(later.id);
    assert.equal(socket.recovered, true);
    banned.add("troll");
    socket.disconnect();
    await until(() => earlier.disconnected);
    assert.equal(await outcome(visitor(t, next, { ...credentials, user: "troll" })), "banned");
  }
});

test("with the adapter, the session of a killed server expires", async (t) => {
  const port = await freePort(), channel = `/security-${port}`;
  const killed = await program(t, "keeper.mjs", { PORT: port, CHANNEL: channel });
  const { both: [server] } = await servers(t, { maxDisconnectionDuration: 100 }, channel);
  const ann = visitor(t, { port }, {});
  ann.emit("say", "one");
  await once(ann, "said");
  ann.emit("say", "two");
  await once(ann, "said");
  killed.kill("SIGKILL");
  await once(ann, "disconnect");
  await sleep(500);
  const back = visitor(t, server, { pid: ann._pid, offset: ann._lastOffset });
  assert.equal(await outcome(back), "connected");
  assert.equal(server.io.sockets.sockets.get(back.id).recovered, false);
});

test("with the adapter, a broadcast reaches only its room, with its data unchanged", async (t) => {
  const { both: [server] } = await servers(t);
  const [host] = await session(t, server, "host"), [guest] = await session(t, server, "guest");
  const guestGot = names(guest), { sockets } = server.io.sockets;
  sockets.get(host.id).join("admins");
  sockets.get(guest.id).join(host.id);
  const data = { _placeholder: true, num: 0 };
  server.io.to("admins").emit("for admins", data);
  server.io.emit("last");
  const [[got]] = await Promise.all([once(host, "for admins"), once(guest, "last")]);
  assert.deepEqual([got, guestGot], [data, ["last"]]);
});

const ignore = () => undefined;
const twelve = (t, namespace, options) => Promise.all(Array.from({ length: 12 }, () => outcome(stranger(t, namespace, options))));
const lock = (io) => io.use((_, next) => next(new Error("unauthorized")));
/** Does to every namespace what `instrument` of @socket.io/admin-ui does. */
function instrument(io) {
  const admin = io.of("/admin"), observe = (nsp) => nsp.prependListener("connection", ({ id }) => admin.emit("socket_connected", id));
  io._eventBuffer = {};
  io._nsps.forEach(observe);
  io.on("new_namespace", observe);
}

const withChat = (use) => (io) => use(io.of("/chat").server);

for (const [name, setUp] of [
  ["has the Admin UI", withChat(instrument)],
  ["has an observer", withChat((io) => io.prependOnceListener("connect", ignore))],
  ["reads sockets", withChat((io) => Promise.all([io.fetchSockets(), io.allSockets(), io.local.fetchSockets()]))],
  ["reads sockets before it has /chat", (io) => io.fetchSockets().then(() => io.of("/chat"))],
  ["broadcasts", withChat((io) => [io.emit("event"), io.to("room").emit("event"), io.timeout(100).emit("event", ignore)])],
  ["broadcasts locally", withChat((io) => [io.local.emit("event"), io.local.timeout(100).emit("event", ignore)])],
  ["changes sockets", withChat((io) => [io.socketsJoin("room"), io.socketsLeave("room"), io.in("room").disconnectSockets()])],
  ["emits to other processes", withChat((io) => io.serverSideEmit("event"))],
  ["has only /chat", (io) => io.on("new_namespace", ignore).server.of("/chat")],
  ["gains /chat after its start", (io, roomcast) => roomcast.start().then(() => io.of("/chat"))],
]) {
  test(`an application that ${name} does not bypass the middlewares of another application's main namespace`, async (t) => {
    await application(t, lock);
    await application(t, setUp);
    assert.deepEqual(new Set(await twelve(t, "/")), new Set(["unauthorized"]));
    await client(t, "/chat");
  });
}

test("an Admin UI that precedes useRoomcast does not bypass the middlewares of another application's main namespace", async (t) => {
  await application(t, lock);
  const io = new Server();
  instrument(io);
  t.after(() => io.close());
  await useRoomcast(io, { nodes }).start();
  assert.deepEqual(new Set(await twelve(t, "/")), new Set(["unauthorized"]));
});

test("an application reaches the sockets and processes of a main namespace that it does not serve", async (t) => {
  const main = await application(t, (io) => io.on("question", (ack) => ack("main"))), socket = await client(t);
  await until(() => main.sockets.sockets.size);
  const io = await application(t, withChat(ignore));
  assert.deepEqual(await io.serverSideEmitWithAck("question"), ["main"]);
  io.socketsJoin("joined");
  assert.deepEqual((await io.in("joined").fetchSockets()).map(({ id }) => id), [socket.id]);
  io.disconnectSockets();
  await until(() => socket.disconnected);
});

test("an application without namespaces can broadcast, and gets no client", async (t) => {
  await application(t, (io) => io.use((socket, next) => next(socket.handshake.auth.isUser ? undefined : new Error("unauthorized"))));
  const got = names(await client(t, "/", { auth: { isUser: true } }));
  await application(t, (io) => io.emit("news"), { namespaces: [] });
  await until(() => got.length);
  assert.deepEqual(new Set(await twelve(t, "/")), new Set(["unauthorized"]));
});

test("an application that claims every namespace warns, and makes the clients of the main namespace retry", async (t) => {
  const seen = warnings(t), io = await application(t, (io) => io.of(/^\/\w+$/)), result = outcome(stranger(t));
  await until(() => seen.some((text) => text.includes('does not use "/"')));
  assert.match(seen.join(), /claims every namespace/);
  await application(t, lock);
  assert.deepEqual([await result, io.sockets.sockets.size], ["unauthorized", 0]);
});

test("the main namespace is served from its first use, or on request", async (t) => {
  const uses = [
    (io) => io.use((_, next) => next()), (io) => io.on("connection", ignore), (io) => io.of("/", ignore), (io) => io.sockets.once("connect", ignore),
    (io) => io.on("from another process", ignore),
  ];
  for (const [use, options] of [...uses.map((use) => [use]), [ignore, { namespaces: ["/"] }]]) {
    const io = await application(t, (io) => io.of("/chat"), options);
    await use(io);
    const socket = stranger(t);
    await until(() => socket.connected);
    socket.disconnect();
    await io.close();
  }
});

test("applications whose expressions differ only at the end each get their own clients", async (t) => {
  for (const expression of [/^\/\w+-shop$/, /^\/\w+-(game|quiz)$/]) await application(t, (io) => io.of(expression));
  for (const namespace of ["/acme-shop", "/acme-quiz"]) assert.deepEqual(new Set(await twelve(t, namespace)), new Set(["connected"]));
});

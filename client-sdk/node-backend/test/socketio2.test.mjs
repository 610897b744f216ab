// Socket.IO 2 clients, without sticky sessions. Needs ROOMCAST_BIN.
import assert from "node:assert/strict";
import { createHmac } from "node:crypto";
import { test } from "node:test";
import fc from "fast-check";
import { server } from "./adapters.mjs";
import { CHAT_POLICY, ownNodes, UNOWNED } from "./own_nodes.mjs";
import { call, exchange, next, oldClient, rawSession, scatter, total } from "./wire.mjs";
import { application, heard, until } from "./world.mjs";

const ALLOW = ["--allow-eio3", "on"], LIMIT = { timeout: 120_000 };
const WAYS = {
  "polling with base64": { transports: ["polling"] },
  "polling with binary payloads": { transports: ["polling"], query: { xhr2: 1 } },
  "WebSocket": { transports: ["websocket"], perMessageDeflate: false },
  "WebSocket with base64": { transports: ["websocket"], forceBase64: true },
  "WebSocket with compression": { transports: ["websocket"] },
  "upgrade": {},
};
const bytes = fc.uint8Array({ maxLength: 300, size: "max" }).map((array) => Buffer.from(array));
const value = fc.oneof(fc.string({ unit: "binary" }), fc.integer(), bytes, fc.record({ "ключ": bytes }, { noNullPrototype: true }));
const SAMPLES = [["1:2é€😀".repeat(500), Buffer.alloc(5000, 4)], ...fc.sample(fc.array(value, { maxLength: 4 }), { seed: 1, numRuns: 30 })];

function handlers(io) {
  io.of("/guarded").use(({ handshake }, done) => done(Object.assign(new Error("no ✗"), { data: JSON.parse(handshake.auth.data) })));
  for (const namespace of [io.of("/"), io.of("/chat")]) {
    namespace.on("connection", (socket) => {
      socket.emit("hello", socket.handshake.auth, socket.handshake.query.EIO);
      socket.on("ask", (...args) => socket.emit("question", ...args));
      socket.on("say", (...args) => namespace.to(socket.id).emit("said", args.length, ...args));
      socket.on("bye", () => socket.disconnect());
    });
  }
}

/** Returns all that a client observes of `handlers`. */
async function transcript(t, address, options) {
  const main = oldClient(t, address, options), { engine } = main.io, seen = [], connects = [];
  engine.on("message", (data) => typeof data === "string" && /^[014]/.test(data) && connects.push(data));
  seen.push(await next(main, "hello"));
  const chat = main.io.socket("/chat", { query: { token: "a b,c&é", empty: "" } });
  seen.push(await next(chat, "hello"));
  if (!options.transports) await until(() => engine.transport.name === "websocket");
  for (const socket of [main, chat]) {
    const said = heard(socket, "said");
    socket.on("question", (...args) => args.pop()(...args));
    for (const args of SAMPLES) socket.emit("say", ...args);
    assert.deepEqual(await Promise.all(SAMPLES.map((args) => call(socket, "ask", ...args))), SAMPLES);
    await until(() => said.length === SAMPLES.length);
    seen.push(said);
  }
  for (const data of ["null", '{"code":7}', '"why"']) {
    const guarded = main.io.socket("/guarded", { query: { data } });
    seen.push(await next(guarded, "error"));
    delete main.io.nsps["/guarded"];
  }
  seen.push(await next(chat.emit("bye"), "disconnect"), await next(main.emit("bye"), "disconnect"));
  return { seen, connects, hadBinary: engine.transport.hadBinary };
}

test("an application behaves as on Socket.IO with allowEIO3", LIMIT, async (t) => {
  const { nodes, clients } = await ownNodes(3, { flags: [...ALLOW, "--websocket-compression", "100"] });
  const reference = await server(t, undefined, { allowEIO3: true }), address = await scatter(t, clients);
  handlers(reference.io);
  await application(t, handlers, { nodes }, { connectionStateRecovery: {} });
  for (const [name, options] of Object.entries(WAYS)) {
    assert.deepEqual(await transcript(t, address, options), await transcript(t, `127.0.0.1:${reference.port}`, options), name);
  }
  assert.equal(await total(nodes, 'clients_total{client="eio3"}'), Object.keys(WAYS).length);
});

test("heartbeats, moves and drains", LIMIT, async (t) => {
  const { nodes, clients, processes } = await ownNodes(3, { flags: [...ALLOW, "--ping-interval-ms", "200"], settings: UNOWNED });
  const session = await rawSession(t, clients[0], 3);
  await exchange(session.at(clients[1]), "1:2");
  await (await session.upgrade(clients[2])).receive("3");
  assert.equal(await total(nodes, 'forwarded_upgrades_total{result="moved"}'), 1, "an unwritten PONG moves with its session");

  const route = [...clients], address = await scatter(t, route);
  const followers = await Promise.all(Object.values(WAYS).map(async (options) => {
    const socket = oldClient(t, address, { ...options, query: { ...options.query, meta: 1 }, reconnection: true, reconnectionDelay: 50 });
    const follower = { numbers: [], complete: [], after: null }, pongs = heard(socket, "pong");
    socket.on("connect", () => socket.emit("join", "news", { after: follower.after }, ({ offset, complete }) => {
      follower.after = offset;
      follower.complete.push(complete);
    }));
    socket.on("number", (number, meta, ...rest) => {
      follower.after = meta.offset;
      follower.numbers.push(number, ...rest);
    });
    await until(() => follower.after && pongs.length >= 3);
    return follower;
  }));
  const publisher = oldClient(t, clients[1], WAYS.WebSocket), published = [];
  const publish = async () => {
    assert.equal((await call(publisher, "publish", "news", "number", published.length))[0].ok, true);
    published.push(published.length);
  };
  processes[0].kill("SIGTERM");
  await until(() => publish().then(() => processes[0].exitCode !== null), 60_000);
  await publish();
  route[0] = clients[2];
  await until(() => followers.every(({ numbers }) => numbers.at(-1) === published.at(-1)));
  for (const { numbers } of followers) assert.deepEqual(numbers, published);
  // The upgraded session has probably left the drained node.
  for (const { complete } of followers.slice(0, -1)) assert.deepEqual(complete, [false, true]);
});

const SECRET = "s1".repeat(20), AUDIENCE = "tests";

/** Signs a token that was issued `age` seconds ago and is valid for an hour from then. */
function sign(sub, age = 0) {
  const iat = Math.floor(Date.now() / 1000) - age;
  const body = [{ alg: "HS256" }, { sub, aud: AUDIENCE, iat, exp: iat + 3600 }].map((part) => Buffer.from(JSON.stringify(part)).toString("base64url")).join(".");
  return `${body}.${createHmac("sha256", SECRET).update(body).digest("base64url")}`;
}

const nodeWithTokens = (...flags) => ownNodes(1, { flags: [...ALLOW, ...flags], jwtSecret: SECRET, settings: { ...UNOWNED, jwt_audience: AUDIENCE } });

test("tokens and options in the query", LIMIT, async (t) => {
  const { clients: [address] } = await nodeWithTokens("--offsets", "all");
  const token = sign("ada"), expired = sign("ada", 7200);

  const main = oldClient(t, address, { query: { token } });
  const sockets = [main, main.io.socket("/offsets", { query: { recovery: 1 } }), main.io.socket("/meta", { query: { meta: 1 } })];
  const session = next(sockets[2], "roomcast:session");
  const [plain, stamped, described] = await Promise.all(sockets.map(async (socket) => {
    await call(socket, "join", "room");
    assert.equal((await call(socket, "members", "room"))[0].members[0].identity, "ada");
    return next(socket.emit("publish", "room", "event", 1), "event");
  }));
  assert.deepEqual([plain, stamped, described].map((args) => args.map((arg) => typeof arg).join()), ["number", "number,string", "number,object"]);
  assert.equal(described[1].at, (await call(sockets[2], "history", "room"))[0].events[0].at);

  const [{ id, pid }] = await session, query = { meta: 1, pid, offset: described[1].offset };
  const [resumed] = await next(oldClient(t, address, { query: { token } }).io.socket("/meta", { query }), "roomcast:session");
  assert.deepEqual([resumed.id, resumed.recovered], [id, true]);

  const rejected = oldClient(t, address, { query: { token: "forged" } });
  assert.deepEqual(await next(rejected, "error"), [{ code: "token_invalid" }]);
  await next(rejected.io.socket("/chat", { query: { token } }), "connect");

  // An application renews the token in the URL, while its socket keeps the first one.
  for (const [inUrl, expected] of [[token, []], [expired, [{ code: "token_expired" }]]]) {
    const { io } = oldClient(t, address, { query: { token: inUrl } });
    const chat = io.socket("/chat", { query: { token: expired } });
    assert.deepEqual(await Promise.race([next(chat, "connect"), next(chat, "error")]), expected);
  }
});

test("a renewal accepts the spellings of a connect", LIMIT, async (t) => {
  const { clients: [address] } = await nodeWithTokens(), token = `Bearer ${sign("ada")}`;
  const socket = oldClient(t, `${address}/chat`, { query: { token } });
  assert.deepEqual(await call(socket, "token", token), [{ ok: true }]);
  for (const absent of ["", null, "null"]) assert.equal((await call(socket, "token", absent))[0].error.code, "token_invalid");
});

test("the query that a socket repeats does not override the current token", LIMIT, async (t) => {
  const ann = sign("ann", 60), renewed = sign("ann"), bob = sign("bob"), conflict = { code: "token_invalid" };
  const common = [
    [{ token: ann, room: "a" }, { token: `Bearer ${ann}`, room: "b" }, { token: ann, room: "a" }],
    [{ token: ann, room: "a" }, { token: renewed }, { token: renewed, room: "a" }],
    [{ token: renewed }, { token: ann }, { token: renewed }],
    [{ token: `Bearer ${ann}` }, { access_token: `Bearer ${bob}` }, conflict],
    [{ token: bob }, { token: ann }, conflict],
    [{ token: ann }, {}, conflict, { authorization: `Bearer ${bob}` }],
    [{ token: sign("ann", 7200), name: "Ann", room: "a" }, { token: bob, name: "Bob" }, { token: bob, name: "Bob" }],
  ];
  const check = async ({ nodes, clients }, cases) => {
    const io = await application(t, (own) => own.of("/chat").on("connection", (socket) => socket.emit("hello", socket.handshake.auth)), { nodes });
    for (const [repeated, inUrl, expected, extraHeaders] of cases) {
      const socket = oldClient(t, clients[0], { query: inUrl, extraHeaders }).io.socket("/chat", { query: repeated });
      assert.deepEqual(await Promise.race([next(socket, "hello"), next(socket, "error")]), [expected], JSON.stringify([repeated, inUrl]));
      socket.io.close();
    }
    await io.close();
  };
  await check(await nodeWithTokens(), common);
  await check(await ownNodes(1, { flags: ALLOW }), [
    ...common,
    [{ token: "first", name: "Ann" }, { token: "second", name: "Bob" }, conflict],
    ...["", null, undefined].map((token) => [{ token: ann, name: "Ann" }, { token }, { token: `${token}` }]),
  ]);
});

test("a handshake without a version is Engine.IO 3", LIMIT, async () => {
  const { clients: [address] } = await ownNodes(1, { flags: ALLOW });
  assert.match(await exchange(`http://${address}/socket.io/?transport=polling&b64=1`), /^\d+:0\{/);
});

test("the main namespace is acknowledged while it has no owner, and then waits for its backend", LIMIT, async (t) => {
  const { nodes, clients, apply } = await ownNodes(2, { flags: ALLOW, mode: "production", settings: UNOWNED, tokens: `tests all ${SECRET}\n`, policy: CHAT_POLICY });
  const moved = oldClient(t, await scatter(t, clients), { reconnection: true, reconnectionDelay: 50 });
  const early = oldClient(t, clients[0]), greetings = heard(moved, "hello");
  await until(() => early.connected && moved.connected && moved.io.engine.transport.name === "websocket");
  assert.equal(await total(nodes, 'connects_total{result="new"}'), 0);
  await apply({ settings: { backends: { "/": "tests" } } });
  await until(() => early.disconnected);
  const late = oldClient(t, clients[0]), reply = Promise.race([call(late, "echo", 1), next(late, "disconnect")]);
  await application(t, (io) => io.on("connection", (socket) => socket.on("echo", (n, ack) => ack(n)).emit("hello")), { nodes, token: SECRET });
  assert.deepEqual(await reply, [1], "an event waits for the backend");
  await until(() => greetings.length > 0, 60_000);
});

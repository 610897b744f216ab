// Removes, empties or nulls one option or argument. No client may then receive or do more than before, unless the result is an error.
//   SEED, PROGRAMS  the seed and the number of random calls for each kind of sender
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { createServer } from "node:http";
import { test } from "node:test";
import fc from "fast-check";
import { Server } from "socket.io";
import { createAdapter, Emitter, useRoomcast } from "../dist/esm/index.js";
import { newChannel, RECOVERY, server, visitor } from "./adapters.mjs";
import { application, nodes, ports, stranger, until } from "./world.mjs";

const REMOVED = Symbol("removed");
const OMISSIONS = { removed: REMOVED, undefined, null: null, "empty string": "", "empty list": [], "list of undefined": [undefined] };

/** The omissions that may widen a result, each with its reason. */
const INTENDED = [
  [/^\w+ except /, "A shorter list of exclusions is a valid list. Socket.IO ignores a missing name in it, whereas `Emitter` reports one."],
  [/^useRoomcast identity (removed|undefined)$/, "Applications without users need no identity. Their session IDs are secret, and production rejects their subscribers."],
  [/^Emitter channel (removed|undefined)$/, "An emitter without a channel is the one for the nodes' own clients. A limited token restricts it."],
  [/^identity result null$/, "Null is the way to name a guest, and guests have no identity that could tell them apart."],
];
const isIntended = (name) => INTENDED.some(([pattern]) => pattern.test(name));

function omit(object, key, value) {
  const changed = { ...object, [key]: value };
  if (value === REMOVED) delete changed[key];
  return changed;
}

const ROOMS = ["a", "b", "c"], MEMBERSHIPS = [["a"], ["a", "b"], ["c"], []];
const rooms = fc.oneof(fc.constantFrom(...ROOMS), fc.subarray(ROOMS, { minLength: 1 }));
const calls = fc.record({
  method: fc.constantFrom("emit", "socketsJoin"), verb: fc.constantFrom("to", "in"), first: fc.constantFrom("nothing", "except", "compress", "socket"),
  fields: fc.record({ of: fc.constant("own"), to: rooms, except: rooms, argument: fc.constant("own") }),
  key: fc.constantFrom("of", "to", "to", "except", "argument"), omission: fc.constantFrom(...Object.keys(OMISSIONS)),
});

for (const kind of ["Emitter", "useRoomcast", "createAdapter"]) {
  test(`no omitted argument of ${kind} reaches a further client`, async (t) => {
    const namespace = `/${randomUUID()}`, channel = newChannel(), onError = () => undefined, clients = [];
    const setUp = (io) => [io.sockets, io.of(namespace)].map((nsp) => nsp.on("connection", (socket) => {
      socket.join(socket.handshake.auth.rooms);
      socket.emit("joined");
    }));
    const adapter = await server(t, { channel, bridge: true });
    setUp(adapter.io);
    const backend = await application(t, setUp, { channel, bridge: true, onError });
    for (const at of [adapter, new URL(ports[0])]) {
      for (const [name, rooms] of [["/", ROOMS], ...MEMBERSHIPS.map((rooms) => [namespace, rooms])]) clients.push(await visitor(t, at, name, { auth: { rooms } }));
    }
    await until(() => clients.every(({ names }) => names.length));
    const sender = { Emitter: new Emitter({ nodes, channel, bridge: true, onError }), useRoomcast: backend, createAdapter: adapter.io }[kind];
    if (kind === "Emitter") t.after(() => sender.close());

    /** Makes a call, and returns the clients that it has affected. */
    const affected = async ({ method, verb, first }, fields) => {
      const id = randomUUID(), args = (key, own) => key in fields ? [fields[key] === "own" ? own : fields[key]] : [];
      try {
        // `io.of` belongs to Socket.IO, and an omitted name there declares a namespace.
        let operator = kind === "Emitter" ? sender.of(...args("of", namespace)) : sender.of(namespace);
        if (first === "except") operator = operator.except("nobody");
        else if (first !== "nothing" && kind !== "Emitter") operator = first === "socket" ? [...operator.sockets.values()][0] : operator.compress(false);
        operator = operator[verb](...args("to")).except(...args("except"));
        if (method === "emit") operator.emit("event", id);
        else operator.socketsJoin(...args("argument", id));
      } catch {
        return [];
      }
      for (const name of [namespace, "/"]) {
        sender.of(name).to(id).emit("event", id);
        sender.of(name).emit("end", `end ${id}`);
      }
      await until(() => clients.every(({ values }) => values.includes(`end ${id}`)));
      return [...clients.keys()].filter((index) => clients[index].values.splice(0).includes(id));
    };
    let reached = 0;
    await fc.assert(fc.asyncProperty(calls, async (call) => {
      const before = await affected(call, call.fields), after = await affected(call, omit(call.fields, call.key, OMISSIONS[call.omission]));
      reached += before.length;
      if (!isIntended(`${kind} ${call.key} ${call.omission}`)) assert.deepEqual(after.filter((index) => !before.includes(index)), []);
    }), { seed: Number(process.env.SEED ?? 1), numRuns: Number(process.env.PROGRAMS ?? 60), endOnFailure: true });
    assert.ok(reached > 0);
  });
}

test("`to([])` keeps Socket.IO's meaning in other servers", () => {
  assert.equal(new Server().to([]).rooms.size, 0);
});

/** Connects, and resolves after the `connection` handler has run, or after `hasFailed` holds. */
async function signIn(t, namespace, auth, hasFailed) {
  const socket = stranger(t, namespace, { auth, reconnection: false });
  socket.on("welcome", (isRecovered) => Object.assign(socket, { isWelcome: true, isRecovered }));
  await until(() => socket.isWelcome || hasFailed());
  return socket;
}

/** Returns what strangers can do with an application that has these options. An error permits nothing. */
async function abuses(t, options) {
  const io = new Server(RECOVERY), namespace = `/${randomUUID()}`, errors = [];
  let roomcast;
  try {
    roomcast = useRoomcast(io, typeof options.onError === "function" ? { ...options, onError: (error) => errors.push(error) } : options);
  } catch (error) {
    assert.match(error.message, /`\w+`/, "the error names the option");
    return [];
  }
  io.of(namespace).on("connection", (socket) => socket.emit("welcome", socket.recovered));
  io.emit("event");
  await roomcast.start();
  const ann = await signIn(t, namespace, { user: "ann" }, () => errors.length);
  const bob = await signIn(t, namespace, { user: "bob", pid: ann._pid, offset: ann._lastOffset }, () => errors.length);
  const found = [bob.isRecovered && "resumes another user's session", io.sockets.adapter.uplink.namespaces.hasMain && "connects to /"];
  for (const socket of [ann, bob]) socket.disconnect();
  await io.close();
  return found.filter(Boolean);
}

const BACKEND = {
  nodes, onError: () => undefined, name: "shop", adopt: false, clients: ports[0], namespaces: ["/other"],
  identity: (socket) => socket.handshake.auth.user, bridge: true, channel: newChannel(), gracePeriodMs: 1000,
};

test("no omitted option of useRoomcast lets a stranger do more", async (t) => {
  assert.deepEqual(await abuses(t, BACKEND), []);
  for (const key of Object.keys(BACKEND)) {
    for (const [omission, value] of Object.entries(OMISSIONS)) {
      const name = `useRoomcast ${key} ${omission}`;
      assert.equal((await abuses(t, omit(BACKEND, key, value))).length > 0, isIntended(name), name);
    }
  }
});

test("no omitted result of `identity` lets a stranger do more", async (t) => {
  for (const [omission, value] of Object.entries(OMISSIONS)) {
    const name = `identity result ${omission}`;
    assert.equal((await abuses(t, { ...BACKEND, identity: () => value })).length > 0, isIntended(name), name);
  }
});

test("two applications that omit the same option of the adapter or the emitter still get none of each other's events", async (t) => {
  const valid = () => ({ nodes, channel: newChannel(), onError: () => undefined, bridge: false, queueBytesMax: 1e6 });
  for (const key of Object.keys(valid())) {
    for (const [omission, value] of Object.entries(OMISSIONS)) {
      const both = [valid(), valid()].map((options) => omit(options, key, value));
      let adapters;
      try {
        adapters = both.map((options) => createAdapter(options));
      } catch (error) {
        assert.match(error.message, new RegExp(`\`${key}\``));
        continue;
      }
      const servers = adapters.map((adapter) => new Server(createServer().listen(0, "127.0.0.1"), { adapter }));
      await Promise.all(servers.map(({ httpServer }) => once(httpServer, "listening")));
      const socket = await visitor(t, servers[0].httpServer.address()), emitter = new Emitter(both[1]);
      servers[1].emit("foreign");
      emitter.emit("foreign");
      await Promise.all([emitter.close(), servers[1].close()]);
      servers[0].emit("own");
      await until(() => socket.names.includes("own"));
      assert.deepEqual(socket.names, ["own"], `${key} ${omission}`);
      await servers[0].close();
    }
  }
});

test("no omitted option lets an adapter's emitter reach the nodes' own clients", async (t) => {
  const namespace = `/${randomUUID()}`, io = await application(t, (io) => io.of(namespace));
  const socket = await visitor(t, new URL(ports[0]), namespace), valid = { nodes, channel: newChannel(), bridge: false, queueBytesMax: 1e6 };
  for (const key of Object.keys(valid)) {
    for (const [omission, value] of Object.entries(OMISSIONS)) {
      const name = `Emitter ${key} ${omission}`;
      try {
        const emitter = new Emitter(omit(valid, key, value), namespace);
        emitter.emit(name);
        await emitter.close();
      } catch (error) {
        assert.match(error.message, new RegExp(`\`${key}\``));
      }
      io.of(namespace).emit("end", name);
      await until(() => socket.values.includes(name));
      assert.equal(socket.names.includes(name), isIntended(name), name);
    }
  }
});

test("an empty credential or a misspelled option is an error", () => {
  for (const create of [(options) => new Emitter(options), createAdapter, (options) => useRoomcast(new Server(), options)]) {
    const valid = { nodes, channel: newChannel() };
    for (const key of ["token", "ca"]) for (const value of [null, "", []]) assert.throws(() => create({ ...valid, [key]: value }), new RegExp(`\`${key}\``));
    assert.throws(() => create({ ...valid, nodes: ["grpcs://127.0.0.1:1"] }), /`nodes`/);
    assert.throws(() => create({ ...valid, identiy: () => "ann" }), /no option `identiy`/);
  }
});

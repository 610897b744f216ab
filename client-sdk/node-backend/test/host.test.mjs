// What the package needs from its process and its libraries, and what it leaves alone. Needs no nodes.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { EventEmitter } from "node:events";
import { createServer } from "node:http";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { ChannelCredentials, credentials } from "@grpc/grpc-js";
import { Namespace, Server, Socket } from "socket.io";
import { Adapter } from "socket.io-adapter";
import { createAdapter, Emitter, useRoomcast } from "../dist/esm/index.js";
import { checkRuntime, engineSocketOf, guardsOf, isBuiltIn } from "../dist/esm/internals.js";

const options = { nodes: ["127.0.0.1:1"], channel: "/host", onError: () => undefined };
const PARTS = { useRoomcast: (io) => useRoomcast(io, options), createAdapter: (io) => io.adapter(createAdapter(options)) };
const BOTH = Object.keys(PARTS), BACKEND = ["useRoomcast"], ADAPTER = ["createAdapter"];

/** Socket.IO does not export these classes. */
const ParentNamespace = new Server().of(/any/).constructor;
const Client = await new Promise((resolve) => {
  const connection = Object.assign(new EventEmitter(), { readyState: "open", request: { headers: {}, connection: {} } });
  new Server().use(({ client }) => {
    connection.emit("close");
    resolve(client.constructor);
  }).bind(new EventEmitter()).engine.emit("connection", connection);
  connection.emit("data", "0");
});

/** Hides a member of an object, or of all later instances of a prototype. Returns the function that restores it. */
function remove(object, name) {
  const descriptor = Object.getOwnPropertyDescriptor(object, name);
  Object.defineProperty(object, name, { configurable: true, get: () => undefined, set() {} });
  return () => descriptor ? Object.defineProperty(object, name, descriptor) : delete object[name];
}

/** The library, the class, the object that loses the member, the parts that need it, and the members. */
const MEMBERS = [
  ["socket.io", "Server", (io) => io, BOTH, ["_opts", "_nsps"]],
  ["socket.io", "Server", (io) => io, BACKEND, ["opts", "parentNsps", "parentNamespacesFromRegExp", "_corsMiddleware"]],
  ["socket.io", "Namespace", (io) => io.sockets, BOTH, ["_ids", "_onServerSideEmit"]],
  ["socket.io", "Namespace", (io) => io.sockets, BACKEND, ["run", "_fns", "emitReserved", ..."_preConnectSockets" in new Server().sockets ? ["_preConnectSockets"] : []]],
  ["socket.io", "ParentNamespace", () => ParentNamespace.prototype, BACKEND, ["children"]],
  ["socket.io", "Socket", () => Socket.prototype, BOTH, ["_onclose"]],
  ["socket.io", "Socket", () => Socket.prototype, BACKEND, ["run", "fns", "_onerror", "id"]],
  ["socket.io", "Socket", () => Socket.prototype, ADAPTER, ["acks", "pid", "notifyOutgoingListeners"]],
  ["socket.io", "Client", () => Client.prototype, BACKEND, ["_packet"]],
  ["socket.io-adapter", "Adapter", () => Adapter.prototype, BOTH, ["_encode"]],
  ["socket.io-adapter", "Adapter", () => Adapter.prototype, BACKEND, ["apply"]],
  ["engine.io", "Server", (io) => io.engine, BACKEND, ["middlewares", "opts"]],
  ["@grpc/grpc-js", "ChannelCredentials", () => Object.getPrototypeOf(credentials.createInsecure()), BOTH, ["_createSecureConnector"]],
];

test("a missing private member is an error at the start, which names the library, its version and the member", async (t) => {
  const { setImmediate } = globalThis, closed = [];
  let error;
  t.mock.method(globalThis, "setImmediate", (callback, ...args) => setImmediate(() => {
    try {
      callback(...args);
    } catch (uncaught) {
      error ??= uncaught;
    }
  }));
  for (const [library, owner, objectOf, parts, names] of MEMBERS) {
    for (const [part, name] of parts.flatMap((part) => names.map((name) => [part, name]))) {
      const io = new Server(createServer(), { cors: { origin: "http://127.0.0.1" } });
      // Socket.IO itself reads `_nsps` in `io.adapter`.
      const start = part === "createAdapter" && name === "_nsps" ? () => new (createAdapter(options))(io.sockets) : () => PARTS[part](io);
      const restore = remove(objectOf(io), name);
      error = undefined;
      try {
        start();
        await nextTurn();
        closed.push(io);
      } catch (thrown) {
        error = thrown;
      }
      restore();
      assert.match(String(error), new RegExp(`${library} \\d+\\.\\d+\\.\\d+ lacks the private member \`${owner}\\.${name}\``), `${part}, ${name}: ${error}`);
    }
  }
  await Promise.all(closed.map((io) => io.close()));
});

test("an emitter checks grpc-js before its first call", (t) => {
  assert.ok(credentials.createInsecure() instanceof ChannelCredentials);
  t.after(remove(Object.getPrototypeOf(credentials.createInsecure()), "_createSecureConnector"));
  assert.throws(() => new Emitter(options), /_createSecureConnector/);
});

test("an engine whose middlewares cannot be read never counts as unguarded", async () => {
  const { engine } = new Server(createServer()), guards = guardsOf(engine), io = new Server();
  useRoomcast(io, options);
  remove(engine, "middlewares");
  assert.throws(() => guards.middlewares, /engine\.io [\d.]+ lacks the private member `Server\.middlewares`/);
  assert.throws(() => io.bind(engine), /`Server\.middlewares`/);
  assert.deepEqual(guardsOf({ opts: {} }).middlewares, []);
  await io.close();
});

test("a namespace that keeps its middlewares elsewhere is rejected", (t) => {
  t.mock.method(Namespace.prototype, "use", function use() { return this; });
  assert.throws(() => useRoomcast(new Server(), options), /`Namespace\._fns`/);
});

test("the adapter rejects an Engine.IO socket that it cannot patch", () => {
  const nsp = new Server(createServer()).sockets, conn = { write() {}, close() {}, readyState: "open" };
  for (const name of Object.keys(conn)) assert.throws(() => engineSocketOf({ nsp, conn: { ...conn, [name]: undefined } }), new RegExp(`Socket.${name}`));
  assert.throws(() => engineSocketOf({ nsp, conn: Object.freeze(conn) }), /Socket.readyState/);
});

test("the built-in adapters are recognised without their names", (t) => {
  t.after(remove(Adapter, "name"));
  const adapters = [{}, { connectionStateRecovery: {} }, { adapter: class extends Adapter {} }].map((all) => new Server(all).sockets.adapter);
  assert.deepEqual(adapters.map(isBuiltIn), [true, true, false]);
});

test("this runtime has every feature, and a missing one is named", async (t) => {
  const alive = setTimeout(() => undefined, 60_000);
  t.after(() => clearTimeout(alive));
  assert.deepEqual(await checkRuntime(true), []);
  t.mock.method(globalThis, "setInterval", (callback) => setTimeout(callback));
  const { prepareStackTrace } = Error;
  Error.prepareStackTrace = () => "";
  const messages = await checkRuntime(true).finally(() => Object.assign(Error, { prepareStackTrace }));
  assert.match(messages.join(), /Node\.js [\d.]+ lacks the private member `Timeout\._repeat`.*lacks asynchronous stack traces/);
});

test("creating the package's objects changes nothing in the process, except the method that sees `to([])`", async () => {
  const { stdout } = await promisify(execFile)(process.execPath, [fileURLToPath(new URL("untouched.mjs", import.meta.url))]);
  assert.deepEqual(JSON.parse(stdout), ["BroadcastOperator.prototype.to"]);
});

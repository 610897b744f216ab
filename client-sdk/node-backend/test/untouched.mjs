// Creates each object of the package, and prints what has changed in the process.
import { executionAsyncId } from "node:async_hooks";
import { EventEmitter } from "node:events";
import http from "node:http";
import net from "node:net";
import { Namespace, Server, Socket } from "socket.io";
import { Adapter } from "socket.io-adapter";

const classes = { Object, Array, Function, Promise, Error, EventEmitter, HttpServer: http.Server, TcpSocket: net.Socket, Server, Namespace, Socket, Adapter };
classes.BroadcastOperator = new Server().local.constructor;
const objects = { globalThis, process, env: process.env, console, ...classes };
for (const [name, { prototype }] of Object.entries(classes)) objects[`${name}.prototype`] = prototype;

async function snapshot() {
  const members = new Map();
  for (const [owner, object] of Object.entries(objects)) {
    for (const name of Object.getOwnPropertyNames(object)) {
      // Node.js replaces a getter of the global object when the value is first used.
      if (owner !== "globalThis" || !/^[A-Z]|^performance$/.test(name)) members.set(`${owner}.${name}`, Object.getOwnPropertyDescriptor(object, name).value);
      else members.set(`${owner}.${name}`, true);
    }
  }
  for (const name of process.eventNames()) members.set(`listeners of ${String(name)}`, process.listenerCount(name));
  // Promises have IDs only while a hook slows down all of them.
  return members.set("promise hooks", await Promise.resolve().then(executionAsyncId) !== 0);
}

// Node.js adds its own listeners when the output is first used.
void [process.stdout, process.stderr];
const before = await snapshot();
const { createAdapter, Emitter, useRoomcast } = await import("../dist/esm/index.js"), options = { nodes: ["127.0.0.1:1"], channel: "/untouched" };
useRoomcast(new Server(http.createServer()), { ...options, adopt: true, bridge: true });
new Server(http.createServer(), { adapter: createAdapter({ ...options, bridge: true }) });
new Emitter(options).emit("event");
await new Promise((resolve) => process.once("warning", () => globalThis.setImmediate(resolve)));
const after = await snapshot();
const changed = [...new Set([...before.keys(), ...after.keys()])].filter((name) => !Object.is(before.get(name), after.get(name)));
process.stdout.write(JSON.stringify(changed), () => process.exit());

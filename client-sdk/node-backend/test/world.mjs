// What the tests share: nodes are there already, their addresses come by the environment.
import { spawn } from "node:child_process";
import { once } from "node:events";
import { createServer } from "node:http";
import { fileURLToPath } from "node:url";
import { Server } from "socket.io";
import { io as connect } from "socket.io-client";
import { useRoomcast } from "../dist/esm/index.js";

const list = (name) => (process.env[name] ?? "").split(",").filter(Boolean);
/** API addresses, and client ports as URLs. */
export const nodes = list("ROOMCAST_NODES"), ports = list("ROOMCAST_CLIENTS");

/** An application with Roomcast under it, which lives as long as the test. With an HTTP server, it starts at `listen()`. */
export async function application(test, set, options = {}, server = {}) {
  const io = new Server(server);
  const roomcast = useRoomcast(io, { nodes, ...options });
  await set(io, roomcast);
  await (io.httpServer ? roomcast.ready() : roomcast.start());
  test.after(() => io.close());
  return io;
}

/** The same in a process of its own: `program` is the name of a file here. */
export async function program(test, name, env = {}) {
  const file = fileURLToPath(new URL(name, import.meta.url));
  const child = spawn(process.execPath, [file], { env: { ...process.env, ...env }, stdio: ["ignore", "pipe", "inherit"] });
  test.after(() => child.kill("SIGKILL"));
  await once(child.stdout, "data");
  return child;
}

export const freePort = () => new Promise((resolve) => {
  const server = createServer().listen(0, "127.0.0.1", () => {
    const { port } = server.address();
    server.close(() => resolve(port));
  });
});

let next = 0;

/** A stock client at the next node, connected. */
export async function client(test, namespace = "/", options = {}) {
  const socket = stranger(test, namespace, options);
  await new Promise((resolve, reject) => {
    socket.once("connect", resolve);
    socket.once("connect_error", reject);
  });
  return socket;
}

export function stranger(test, namespace = "/", options = {}) {
  const port = ports[next++ % ports.length];
  const socket = connect(port + namespace, { forceNew: true, transports: ["websocket"], reconnectionDelay: 50, ...options });
  test.after(() => socket.disconnect());
  return socket;
}

/** What a client gets of an event, from now on. */
export function heard(socket, event) {
  const all = [];
  socket.on(event, (...args) => all.push(args.length > 1 ? args : args[0]));
  return all;
}

/** Waits until something is true. */
export async function until(what, ms = 20_000) {
  const end = Date.now() + ms;
  for (let value; ;) {
    if ((value = await what())) return value;
    if (Date.now() > end) throw new Error(`not within ${ms} ms: ${what}`);
    await new Promise((resolve) => setTimeout(resolve, 10));
  }
}

/** Waits until the log has these clients in a room: they are connected before their handlers have joined it. */
export const joined = (namespace, room, sockets) => until(async () => {
  const answer = await globalThis.fetch(`http://${nodes[0]}/v1/members?namespace=${namespace}&room=${room}`);
  const { members = [] } = await answer.json();
  return sockets.every((socket) => members.some(({ id }) => id === socket.id));
});

export const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms));

/** Lets the process survive one error until the test ends, as an application's own handlers would. Returns its occurrences. */
export function survive(test, expected) {
  const seen = [];
  for (const name of ["uncaughtException", "unhandledRejection"]) {
    const listeners = process.listeners(name);
    process.removeAllListeners(name).on(name, (error) => {
      if (error === expected) seen.push(name);
      else for (const listener of listeners) listener(error);
    });
    test.after(() => listeners.reduce((_, listener) => process.on(name, listener), process.removeAllListeners(name)));
  }
  return seen;
}

/** The messages of the process warnings from now on. The package emits each text only once per process. */
export function warnings(test) {
  const messages = [], listener = ({ message }) => messages.push(message);
  process.on("warning", listener);
  test.after(() => process.off("warning", listener));
  return messages;
}

// Adapter servers, their clients and a TCP proxy, each of which lives as long as its test.
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { createServer } from "node:http";
import net from "node:net";
import { Server } from "socket.io";
import { io as connect } from "socket.io-client";
import { createAdapter } from "../dist/esm/index.js";
import { nodes, sleep, until } from "./world.mjs";

export const RECOVERY = { connectionStateRecovery: {} };
/** The channel of the tests that have a cluster of their own. */
export const CHANNEL = "/adapter";
export const newChannel = () => `/adapter-${randomUUID()}`;

/** A server with the adapter, or a plain one if `adapterOptions` is undefined. */
export async function server(t, adapterOptions, serverOptions = {}) {
  const http = createServer().listen(0, "127.0.0.1"), errors = [];
  const adapter = adapterOptions && { adapter: createAdapter({ nodes, channel: CHANNEL, onError: (error) => errors.push(error), ...adapterOptions }) };
  const io = new Server(http, { ...adapter, ...serverOptions });
  t.after(() => io.close());
  await once(http, "listening");
  return { io, errors, port: http.address().port };
}

/** A connected client. `names` and `values` record the name and the first argument of each event. */
export async function visitor(t, { port }, namespace = "/", options = {}) {
  const socket = connect(`http://127.0.0.1:${port}${namespace}`, { forceNew: true, transports: ["websocket"], reconnection: false, ...options });
  t.after(() => socket.disconnect());
  Object.assign(socket, { names: [], values: [] });
  socket.onAny((name, value) => {
    socket.names.push(name);
    socket.values.push(value);
  });
  // Hundreds of polling clients would slow down the event loop, which accepts one connection per iteration.
  await once(socket, "connect", { signal: globalThis.AbortSignal.timeout(20_000) });
  // The server may drop the socket right after the handshake.
  await sleep(10);
  await until(() => socket.connected);
  return socket;
}

/** Connects with the session of an earlier client. */
export async function recover(t, at, earlier) {
  const socket = await visitor(t, at, earlier.nsp, { auth: { pid: earlier._pid, offset: earlier._lastOffset } });
  return Object.assign(socket, { recovered: socket._pid === earlier._pid });
}

/** A proxy to `address`. `block(true)` cuts its connections and rejects new ones. */
export async function proxy(t, address) {
  const [host, port] = address.split(":"), open = new Set();
  let blocked = false;
  const listener = net.createServer((near) => {
    if (blocked) return near.destroy();
    const far = net.connect(port, host);
    open.add(near);
    near.pipe(far).pipe(near);
    for (const side of [near, far]) side.unref().on("error", () => undefined).on("close", () => [near, far].forEach((one) => one.destroy()));
  }).listen(0, "127.0.0.1");
  t.after(() => { listener.close(); });
  await once(listener, "listening");
  const block = (value) => {
    blocked = value;
    for (const socket of open) socket.destroy();
  };
  return { address: `127.0.0.1:${listener.address().port}`, block };
}

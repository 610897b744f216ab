// Socket.IO 2 clients and raw connections, for the tests of the optional wire formats.
import { once } from "node:events";
import { request } from "node:http";
import { createRequire } from "node:module";
import net from "node:net";
import { buffer } from "node:stream/consumers";
import { until } from "./world.mjs";

const interop = createRequire(new URL("../../../cluster-tests/interop/", import.meta.url));
const connect = interop("socket.io-client-2"), WebSocket = interop("ws");
const { transports } = createRequire(interop.resolve("socket.io-client-2"))("engine.io-client");
const BINARY = "application/octet-stream";

/** Sends a GET, or a POST of `body`, on a new connection. A binary response is returned as a Buffer. */
export async function exchange(url, body = undefined) {
  const headers = Buffer.isBuffer(body) ? { "content-type": BINARY } : {};
  const [response] = await once(request(url, { method: body ? "POST" : "GET", headers, agent: false }).end(body), "response");
  const data = await buffer(response);
  if (response.statusCode !== 200) throw new Error(`${response.statusCode} ${data}`);
  return response.headers["content-type"] === BINARY ? data : data.toString();
}

// In Node.js the library always polls with base64. With the query `xhr2` it uses binary payloads, as it does in a browser.
const { polling } = transports;
transports.polling = function (options) {
  const transport = polling(options), fail = (error) => transport.onError("request failed", error);
  const receive = (data) => {
    transport.hadBinary ||= Buffer.isBuffer(data);
    transport.onData(data);
  };
  return Object.assign(transport, options.query.xhr2 && {
    supportsBinary: true,
    doPoll: () => exchange(transport.uri()).then(receive, fail),
    doWrite: (data, done) => exchange(transport.uri(), data).then(done, fail),
  });
};

/** A Socket.IO 2 client that starts to connect to `host:port/namespace`. */
export function oldClient(t, address, options = {}) {
  const socket = connect(`http://${address}`, { forceNew: true, reconnection: false, ...options });
  t.after(() => socket.io.close());
  return socket;
}

export const next = (socket, event) => new Promise((resolve) => socket.once(event, (...args) => resolve(args)));
export const call = (socket, ...args) => new Promise((resolve) => socket.emit(...args, (...results) => resolve(results)));

/** A load balancer that sends handshakes to `nodes[0]`, and a session's other requests to the other nodes in turn. */
export async function scatter(t, nodes) {
  let count = 0;
  const listener = net.createServer((near) => near.unref().on("error", () => undefined).once("data", (head) => {
    const [host, port] = nodes[head.includes("&sid=") ? 1 + count++ % (nodes.length - 1) : 0].split(":");
    const far = net.connect(port, host).unref().on("error", () => near.destroy());
    far.write(head);
    near.on("close", () => far.destroy()).pipe(far).pipe(near);
  })).listen(0, "127.0.0.1");
  t.after(() => { listener.close(); });
  await once(listener, "listening");
  return `127.0.0.1:${listener.address().port}`;
}

/** The sum of a metric's series over the nodes. */
export async function total(nodes, series) {
  const lines = (await Promise.all(nodes.map((node) => exchange(`http://${node}/metrics`)))).join("\n").split("\n");
  return lines.filter((line) => line.startsWith(`roomcast_${series} `)).reduce((sum, line) => sum + Number(line.split(" ")[1]), 0);
}

/** Opens a raw polling session. */
export async function rawSession(t, owner, version) {
  const url = (node, transport) => `http://${node}/socket.io/?EIO=${version}&transport=${transport}`;
  const opened = await exchange(url(owner, "polling")), [, sid] = /"sid":"([^"]+)"/.exec(opened);
  let requests = 0;
  // A node redirects a poll that has no fresh marker.
  const at = (node) => `${url(node, "polling")}&sid=${sid}&t=r${requests++}`;
  if (version === 4) await exchange(at(owner), "40");
  if (!opened.endsWith("2:40")) await exchange(at(owner));
  return {
    at,
    /** Leaves a POST unfinished, so that the session cannot move and an upgrade is tunnelled. */
    async pin() {
      const post = request(at(owner), { method: "POST", headers: { expect: "100-continue", "content-length": 9 }, agent: false });
      t.after(() => post.destroy());
      await once(post.on("error", () => undefined), "continue");
    },
    async upgrade(node) {
      const socket = new WebSocket(`${url(node, "websocket")}&sid=${sid}`), messages = [];
      t.after(() => socket.terminate());
      await once(socket.on("message", (data) => messages.push(data.toString())), "open");
      socket.send("5");
      return Object.assign(socket, { receive: (text) => until(() => messages.some((message) => message.includes(text))) });
    },
  };
}

/** Sends a large event through the built-in handler and back. Returns whether it was compressed in both directions. */
export async function isEchoCompressed(socket) {
  const text = "é".repeat(20_000);
  socket.send('421["join","echo"]');
  await socket.receive("431[");
  socket.send(`42["publish","echo","large","${text}"]`);
  await socket.receive(text);
  return socket._socket.bytesRead + socket._socket.bytesWritten < text.length;
}

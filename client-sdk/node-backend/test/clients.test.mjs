// The option `clients`. Needs ROOMCAST_BIN and openssl.
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import net from "node:net";
import { join } from "node:path";
import { after, test } from "node:test";
import { Server } from "socket.io";
import { io as connect } from "socket.io-client";
import { binary, Cluster } from "../../../cluster-tests/launchers/launcher.mjs";
import { Upstream } from "../dist/esm/backend/upstream.js";
import { useRoomcast } from "../dist/esm/index.js";
import { application, until } from "./world.mjs";

const TRANSPORTS = ["polling", "websocket"], COOKIE = "session=secret";

async function startNode(isSecure) {
  const cluster = await Cluster.create({ members: 1 });
  after(() => cluster.stop());
  Object.assign(cluster, { command: [binary(), "serve"], mode: "development", settings: { backends: { "/*": "app" } } });
  if (isSecure) {
    cluster.ca = cluster.issue("client");
    cluster.command.push("--client-tls-cert-file", join(cluster.dir, "client.crt"), "--client-tls-key-file", join(cluster.dir, "client.key"));
  }
  await cluster.start();
  return { nodes: [cluster.nodes[0].api], client: cluster.nodes[0].client, ca: cluster.ca };
}

const [plain, secure] = [await startNode(false), await startNode(true)];

/** Starts an application that proxies its clients. `visit` connects to its HTTP server. */
async function proxying(t, options) {
  const http = createServer().listen(0, "127.0.0.1"), errors = [];
  await once(http, "listening");
  await application(t, (io) => io.attach(http).on("connection", (socket) => {
    socket.emit("seen", socket.handshake.headers.cookie, socket.handshake.secure);
  }), { onError: (error) => errors.push(error), ...options });
  const visit = (transport) => {
    const socket = connect(`http://127.0.0.1:${http.address().port}`, { forceNew: true, reconnection: false, transports: [transport], extraHeaders: { cookie: COOKIE } });
    t.after(() => socket.disconnect());
    return socket;
  };
  return { visit, errors };
}

test("each accepted form names its own host and port", () => {
  const forms = {
    "localhost:3000": "localhost 3000 false", "[::1]:3000": "::1 3000 false", "http://127.0.0.1": "127.0.0.1 80 false",
    "https://127.0.0.1": "127.0.0.1 443 true", "HTTPS://localhost:80/": "localhost 80 true", "localhost:443": "localhost 443 false",
  };
  for (const [form, expected] of Object.entries(forms)) {
    const { endpoint: { host, port }, isSecure } = new Upstream(form, {});
    assert.equal(`${host} ${port} ${isSecure}`, expected);
  }
});

test("every other form is an error at the call", () => {
  const forms = ["", null, 3000, "3000", "localhost", "ws://localhost:3000", "http://localhost:3000/path", "http://a:b@localhost", "localhost:99999", "localhost:0"];
  for (const clients of forms) assert.throws(() => useRoomcast(new Server(), { nodes: plain.nodes, clients }), /`clients` is .*; expected: HOST:PORT/);
});

for (const [scheme, { nodes, client, ca }] of [["", plain], ["http://", plain], ["https://", secure]]) {
  test(`${scheme}HOST:PORT reaches the node, and a client of a plain HTTP server is not secure`, async (t) => {
    const { visit, errors } = await proxying(t, { nodes, ca, clients: scheme + client });
    for (const transport of TRANSPORTS) {
      const socket = visit(transport);
      assert.deepEqual(await once(socket, "seen"), [COOKIE, false]);
      socket.disconnect();
    }
    assert.deepEqual(errors, []);
  });
}

test("an untrusted certificate goes to onError", async (t) => {
  const { visit, errors } = await proxying(t, { nodes: secure.nodes, clients: `https://${secure.client}` });
  for (const transport of TRANSPORTS) {
    await once(visit(transport), "connect_error");
    assert.match((await until(() => errors.shift())).message, /not proxied to https:.*certificate/);
  }
});

for (const scheme of ["http", "https"]) {
  test(`a target that closes its connections goes to onError (${scheme})`, async (t) => {
    const received = [], target = net.createServer((socket) => socket.on("error", () => undefined).on("data", (data) => {
      received.push(String(data));
      socket.end();
    })).listen(0, "127.0.0.1").unref();
    await once(target, "listening");
    const { visit, errors } = await proxying(t, { nodes: plain.nodes, clients: `${scheme}://127.0.0.1:${target.address().port}` });
    for (const transport of TRANSPORTS) {
      await once(visit(transport), "connect_error");
      assert.match((await until(() => errors.shift())).message, /the option `clients`/);
    }
    assert.equal(received.join().includes(COOKIE), scheme === "http");
  });
}

// What an application learns about its clients' encryption. Needs ROOMCAST_BIN and openssl.
import assert from "node:assert/strict";
import { once } from "node:events";
import { join } from "node:path";
import { test } from "node:test";
import { io as connect } from "socket.io-client";
import { binary, Cluster } from "../../../cluster-tests/launchers/launcher.mjs";
import { application } from "./world.mjs";

/** Each case has a proxy's `X-Forwarded-Proto`, and whether the handshake is secure. */
const FORWARDED = [["https", true], ["wss", true], ["HTTPS, http", true], ["http", false], ["http, https", false]];

for (const scheme of ["http", "https"]) {
  test(`handshake.secure follows a proxy's header, or else the client port (${scheme})`, { timeout: 120_000 }, async (t) => {
    const cluster = await Cluster.create({ members: 1, gateways: 1 });
    Object.assign(cluster, { command: [binary(), "serve"], mode: "development", settings: { backends: { "/*": "app" } } });
    if (scheme === "https") {
      cluster.ca = cluster.issue("client");
      cluster.command.push("--client-tls-cert-file", join(cluster.dir, "client.crt"), "--client-tls-key-file", join(cluster.dir, "client.key"));
    }
    await cluster.start();
    await application(t, (io) => {
      io.use((socket, next) => {
        socket.data.isSecure = socket.handshake.secure;
        next();
      });
      io.on("connection", (socket) => socket.emit("secure", socket.data.isSecure, socket.handshake.secure));
    }, { nodes: cluster.nodes.map(({ api }) => api) });
    t.after(() => cluster.stop());

    for (const { client } of cluster.nodes) {
      for (const transport of ["polling", "websocket"]) {
        for (const [forwarded, isSecure] of [[undefined, scheme === "https"], ...FORWARDED]) {
          const extraHeaders = forwarded ? { "x-forwarded-proto": forwarded } : {};
          const socket = connect(`${scheme}://${client}`, { forceNew: true, transports: [transport], ca: cluster.ca, extraHeaders });
          const seen = await once(socket, "secure");
          socket.disconnect();
          assert.deepEqual(seen, [isSecure, isSecure], `${transport} with ${forwarded ?? "no header"}`);
        }
      }
    }
  });
}

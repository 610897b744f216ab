// A socket.io server with connection state recovery, against which the Rust client is tested.
// It imitates `join` and `publish` of the built-in handler. It prints its port, and exits when its input ends.
import { createServer } from "node:http";
import process from "node:process";
import { Server } from "socket.io";

const http = createServer();
const io = new Server(http, { connectionStateRecovery: {}, pingInterval: 200, pingTimeout: 60_000 });

// socket.io recovers a session only after it has noticed the end of the old connection.
const connections = new Map();
io.engine.on("connection", (connection) => {
  const name = new URL(connection.request.url, "http://localhost").searchParams.get("client");
  connections.get(name)?.close(true);
  connections.set(name, connection);
});

const keys = new Set();
io.of("/closed").use((_socket, next) => next(new Error("members only")));
for (const namespace of [io.of("/"), io.of("/other")]) {
  namespace.on("connection", (socket) => {
    socket.on("join", (rooms, ...rest) => {
      socket.join(rooms);
      rest.at(-1)({ ok: true, offset: "" });
    });
    socket.on("publish", ({ rooms, key }, event, ...args) => {
      const ack = args.pop();
      const duplicate = keys.has(key);
      keys.add(key);
      if (!duplicate) namespace.to(rooms).emit(event, ...args);
      ack({ ok: true, duplicate });
    });
    socket.on("ask", async (value, ack) => ack(await socket.emitWithAck("question", value)));
    socket.on("heartbeat", (ack) => socket.conn.once("heartbeat", () => ack()));
    socket.on("kick", () => socket.disconnect(true));
  });
}

http.listen(0, "127.0.0.1", () => {
  const { port } = /** @type {import("node:net").AddressInfo} */ (http.address());
  process.stdout.write(`${port}\n`);
});
process.stdin.on("end", () => process.exit()).resume();

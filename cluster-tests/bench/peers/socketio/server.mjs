// The socket.io server that `make bench PEERS=1` measures beside Roomcast. It answers what the
// built-in handler answers: `join`, `publish`, and `members` for an echo.
//
// node server.mjs ADDRESS [deflate | pubsub|streams REDIS]: with Redis's address it is one of several nodes.
import { createServer } from "node:http";
import process from "node:process";
import { createAdapter as createPubSub } from "@socket.io/redis-adapter";
import { createAdapter as createStreams } from "@socket.io/redis-streams-adapter";
import { createClient } from "redis";
import { Server } from "socket.io";

/**
 * @param {string} kind
 * @param {string} redis
 */
async function adapterOf(kind, redis) {
  const client = createClient({ url: `redis://${redis}` });
  await client.connect();
  if (kind === "streams") return createStreams(client);
  const subscriber = client.duplicate();
  await subscriber.connect();
  return createPubSub(client, subscriber);
}

const [address = "", kind, redis] = process.argv.slice(2);
const { hostname, port } = new URL(`http://${address}`);
const http = createServer();
// With context takeover, `ws` ignores the threshold.
const perMessageDeflate = kind === "deflate" && { threshold: 1024, serverNoContextTakeover: true };
const io = new Server(http, { serveClient: false, perMessageDeflate });
if (kind && redis) io.adapter(await adapterOf(kind, redis));

io.on("connection", (socket) => {
  socket.on("join", async (room, ack) => {
    await socket.join(room);
    ack({ ok: true });
  });
  socket.on("publish", (room, event, ...args) => {
    const ack = args.pop();
    io.to(room).emit(event, ...args);
    ack({ ok: true });
  });
  socket.on("members", (_room, _options, ack) => ack({ ok: true }));
});
http.listen(Number(port), hostname);

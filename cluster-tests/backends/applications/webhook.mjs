// The contract's application with webhooks.
import { createServer } from "node:http";
import process from "node:process";
import { json } from "node:stream/consumers";
import { query } from "../database.mjs";

async function handle({ type, auth, args }) {
  if (type === "connect") return await query(`admit ${auth.name}`) ? { accept: true } : { reject: { message: "not welcome" } };
  if (type === "connected") await query("connect");
  if (type !== "event") return {};
  await query(`work ${args[0]}`);
  await query(`finish ${args[0]}`);
  return { operations: [{ emit: { all: true, event: "done", args } }], answer: args };
}

await query("start");
const server = createServer(async (request, response) => {
  const [status, body] = await json(request).then(handle).then((it) => [200, JSON.stringify(it)], (error) => [500, error.stack]);
  response.writeHead(status, { connection: server.listening ? "keep-alive" : "close" }).end(body);
});
const sockets = [];
server.on("connection", (socket) => sockets.push(socket));
process.on("SIGTERM", () => {
  server.close(() => process.exit());
  // `close` would wait for a pooled connection that has never carried a request.
  for (const socket of sockets) if (!socket.bytesRead) socket.destroy();
});
server.listen(Number(process.env.PORT), "127.0.0.1", () => query(`ready ${process.env.PORT}`));

// Next.js with a server of its own, as its manual has it for Socket.IO, and `useRoomcast`.
import { createServer } from "node:http";
import { fileURLToPath } from "node:url";
import { useRoomcast } from "@roomcast/backend";
import next from "next";
import { Server } from "socket.io";

const app = next({ dev: process.env.NODE_ENV !== "production", dir: fileURLToPath(new URL(".", import.meta.url)) });
await app.prepare();
const server = createServer(app.getRequestHandler());

const io = new Server(server, { connectionStateRecovery: {} });
useRoomcast(io, { nodes: (process.env.ROOMCAST_NODES ?? "127.0.0.1:4001").split(","), clients: process.env.ROOMCAST_CLIENTS });

io.on("connection", (socket) => {
  socket.join("lobby");
  socket.on("line", (text, answer) => {
    io.to("lobby").emit("line", `${socket.id.slice(0, 4)}: ${text}`);
    answer?.("ok");
  });
});
server.listen(process.env.PORT ?? 8080, () => console.log("ready"));

// An application that closes only its HTTP server, broadcasts afterwards, and exits without `process.exit`.
import { createServer } from "node:http";
import { Server } from "socket.io";
import { useRoomcast } from "../dist/esm/index.js";

const http = createServer(), io = new Server(http);
await useRoomcast(io, { nodes: process.env.ROOMCAST_NODES.split(","), namespaces: ["/"] }).ready();
http.listen(0, "127.0.0.1", () => http.close(async () => {
  console.log("closed");
  io.of("/after-close").emit("sockets", (await io.of("/after-close").fetchSockets()).length);
}));

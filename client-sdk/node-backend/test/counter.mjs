// An application in a process of its own, to be killed: it counts in `socket.data`.
import { Server } from "socket.io";
import { useRoomcast } from "../dist/esm/index.js";

const io = new Server({ connectionStateRecovery: {} });
const roomcast = useRoomcast(io, { nodes: process.env.ROOMCAST_NODES.split(","), adopt: process.env.ADOPT === "yes" });
io.of("/count").use((socket, next) => {
  socket.data.isKnown = true;
  next(socket.handshake.auth.token === "secret" ? undefined : new Error("no"));
});
io.of("/count").on("connection", (socket) => {
  if (!socket.recovered) socket.emit("welcome", process.pid);
  socket.join("all");
  socket.on("add", (number, answer) => {
    socket.data.sum = (socket.data.sum ?? 0) + 1;
    io.of("/count").to("all").emit("added", number);
    answer(socket.data.sum, process.pid);
  });
});
if (process.env.WITH_MAIN) io.on("connection", () => undefined);
process.on("SIGTERM", () => io.close());
await roomcast.start();
console.log("serves");

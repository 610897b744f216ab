// An application whose `connection` handler never ends, to be killed.
import { Server } from "socket.io";
import { useRoomcast } from "../dist/esm/index.js";

const io = new Server({ connectionStateRecovery: {} }), roomcast = useRoomcast(io, { nodes: process.env.ROOMCAST_NODES.split(",") });
io.of("/unfinished").on("connection", async () => { await new Promise(() => undefined); });
await roomcast.start();
console.log("serves");

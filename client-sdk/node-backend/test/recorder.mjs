// An application in a process of its own. It appends what its handlers see to the file in RECORD.
import { appendFileSync } from "node:fs";
import { Server } from "socket.io";
import { useRoomcast } from "../dist/esm/index.js";

const { ROOMCAST_NODES, RECORD, RECOVERY, ADOPT } = process.env;
const io = new Server(RECOVERY ? { connectionStateRecovery: {} } : {});
const roomcast = useRoomcast(io, { nodes: ROOMCAST_NODES.split(","), adopt: Boolean(ADOPT) });
io.on("connection", async (socket) => {
  const record = (what) => appendFileSync(RECORD, `${socket.handshake.auth.user} ${what}\n`);
  record("online");
  socket.on("disconnect", async () => {
    record("offline");
    await io.fetchSockets();
  });
  if (ADOPT && socket.recovered) await new Promise((resolve) => setTimeout(resolve, 100));
  socket.on("number", record);
});
process.on("SIGTERM", () => io.close());
await roomcast.start();
console.log("ready");

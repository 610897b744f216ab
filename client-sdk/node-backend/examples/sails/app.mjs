// A Sails application. In a generated project, each of these settings goes to a file in config/.
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { useRoomcast } from "@roomcast/backend";
import sails from "sails";

sails.lift({
  port: process.env.PORT ?? 8080,
  globals: false,
  appPath: fileURLToPath(new URL(".", import.meta.url)),
  bootstrap(done) {
    useRoomcast(sails.io, { nodes: (process.env.ROOMCAST_NODES ?? "127.0.0.1:4001").split(",") });
    sails.io.on("connection", (socket) => socket.join("lobby"));
    // Sails ignores requests from the start of `lower`, so the clients must leave first.
    const lower = sails.lower.bind(sails);
    sails.lower = (...args) => sails.io.close(() => lower(...args));
    done();
  },
  routes: {
    async "POST /line"(request, response) {
      await sleep(400 + 200 * Math.random()); // This stands for a call to your database.
      sails.sockets.broadcast("lobby", "line", request.param("text"));
      response.send("ok");
    },
  },
}, (error) => console.log(error ?? "ready"));

// A chat with Express and its sessions. `useRoomcast` is the only line that an ordinary Socket.IO server does not have.
import { createServer } from "node:http";
import { useRoomcast } from "@roomcast/backend";
import express from "express";
import session from "express-session";
import { Server } from "socket.io";

const page = `<!doctype html><title>Chat</title><ul></ul><form><input autofocus></form>
<script src="/socket.io/socket.io.js"></script><script>
  const socket = io(), [list, form, input] = ["ul", "form", "input"].map((name) => document.querySelector(name));
  socket.on("line", (text) => list.append(Object.assign(document.createElement("li"), { textContent: text })));
  form.onsubmit = (event) => { event.preventDefault(); socket.emit("line", input.value); input.value = ""; };
</script>`;

const sessions = session({ secret: process.env.SESSION_SECRET ?? "for development", resave: false, saveUninitialized: true });
const app = express().use(sessions).get("/", (request, response) => response.send(page));
const server = createServer(app);

const io = new Server(server, { connectionStateRecovery: {} });
useRoomcast(io, { nodes: (process.env.ROOMCAST_NODES ?? "127.0.0.1:4001").split(","), clients: process.env.ROOMCAST_CLIENTS });

io.engine.use(sessions);
io.on("connection", (socket) => {
  const user = socket.request.session.id.slice(0, 4);
  socket.join("lobby");
  socket.on("line", (text, answer) => {
    io.to("lobby").emit("line", `${user}: ${text}`);
    answer?.("ok");
  });
});
server.listen(process.env.PORT ?? 8080, () => console.log("ready"));

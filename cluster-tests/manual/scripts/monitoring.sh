# Hidden set-up and assertions for docs/guides/monitoring.md.

### why-an-event-did
# No ping may confirm the event during the test, because that changes the output.
roomcast dev --nodes 1 --ping-interval-ms 600000 > dev.log 2>&1 &
await_ready 3001 3000
cat > ada.mjs <<'END'
import { io } from "socket.io-client";

const socket = io("http://127.0.0.1:3000", { auth: { identity: "ada" } });
socket.on("chat", (text) => console.log(text));
await socket.emitWithAck("join", "lobby");
console.log("joined");
END
node ada.mjs > ada.log 2>&1 &
await_text joined ada.log

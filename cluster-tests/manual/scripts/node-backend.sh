# Hidden set-up and assertions for client-sdk/node-backend/README.md.

### several-processes-restarts
await_ready 3000
node app.mjs > app.log 2>&1 &
app=$!
cat > client.mjs <<'END'
import { io } from "socket.io-client";

const socket = io(process.argv[2]);
socket.on("connect", () => console.log("recovered:", socket.recovered));
socket.on("line", (text) => console.log("line:", text));
console.log("acknowledged:", await socket.emitWithAck("line", process.argv[3]));
END
has_backend() { curl -sf 127.0.0.1:4001/v1/status | jq -e '.backends != []'; }
eventually has_backend
node client.mjs http://127.0.0.1:3000 hello > client.log 2>&1 &
await_text 'line: hello' client.log
await_text 'acknowledged: ok' client.log
kill "$app"
wait "$app"
node app.mjs > app.log 2>&1 &
await_text 'recovered: true' client.log

### keeping-the-sockets-in
cat >> adapter.mjs <<'END'
io.on("connection", (socket) => socket.on("line", (text, ack) => {
  io.emit("line", text);
  ack("ok");
}));
END
for port in 3011 3012; do
  PORT=$port node adapter.mjs > adapter$port.log 2>&1 &
  eventually curl -s -o /dev/null "127.0.0.1:$port/socket.io/"
  node client.mjs http://127.0.0.1:$port "from $port" > client$port.log 2>&1 &
  await_text "line: from $port" client$port.log
done
await_text 'line: from 3012' client3011.log

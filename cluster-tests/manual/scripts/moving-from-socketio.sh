# Hidden set-up and assertions for docs/start/moving-from-socketio.md.

### from-node-js-one
roomcast dev --nodes 1 > dev.log 2>&1 &
await_ready 3001 3000
echo 'io.on("connection", (socket) => socket.on("double", (number, ack) => ack(2 * number)));' >> app.mjs
node app.mjs > app.log 2>&1 &
cat > client.mjs <<'END'
import { io } from "socket.io-client";

console.log(await io("http://127.0.0.1:3000").emitWithAck("double", 21));
process.exit();
END
has_backend() { curl -sf 127.0.0.1:4001/v1/status | jq -e '.backends != []'; }
eventually has_backend
test "$(node client.mjs)" = 42

# Hidden set-up and assertions for docs/guides/rust.md.

### start
echo 'retention = "1h"' > cluster.toml
"$RUST_EXAMPLES/minimal" --node-id 1 --data-dir data --initial-cluster 1=127.0.0.1:5000 --document cluster.toml --create 2> node.log &
await_ready 3000
cat > client.mjs <<'END'
import assert from "node:assert";
import { io } from "socket.io-client";
const socket = io("http://127.0.0.1:3000/chat");
const line = new Promise((resolve) => socket.on("line", (...args) => resolve(args)));
await socket.emitWithAck("line", "lobby", "hello");
assert.deepEqual((await line).slice(0, 2), [socket.id, "hello"]);
socket.close();
END
node client.mjs

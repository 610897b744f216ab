# Hidden set-up and assertions for docs/guides/presence.md.

### start
roomcast dev --nodes 1 > dev.log 2>&1 &
cluster=$!
await_text "ready: open" dev.log
node online.mjs > online.log 2>&1 &
await_text "ada connected busy" online.log
kill $! "$cluster"
wait "$cluster"

### the-protocol
"$RUST_EXAMPLES/chat-server" 2> node.log &
await_ready 3000
cat > presence.mjs <<'END'
import assert from "node:assert";
import { io } from "socket.io-client";
const connect = (name) => io("http://127.0.0.1:3000/chat", { auth: { name }, forceNew: true });
const socket = connect("ada");
await socket.emitWithAck("join", "lobby");
let apply;
const firstDiff = new Promise((resolve) => (apply = resolve));
END

### the-protocol-2
cat >> presence.mjs <<'END'
assert.deepEqual(answer.members.map((member) => member.identity), ["ada"]);
await connect("bob").emitWithAck("join", "lobby");
const diff = await firstDiff;
assert.deepEqual([diff.from, diff.count, diff.join[0].identity], [answer.offset, 2, "bob"]);
process.exit(0);
END
node presence.mjs

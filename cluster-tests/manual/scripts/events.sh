# Hidden set-up and assertions for docs/reference/events.md.

### start
cat > requests.mjs <<'END'
import assert from "node:assert/strict";
import { io } from "socket.io-client";

async function member(identity, ...rooms) {
  const client = io("http://127.0.0.1:3000", { auth: { identity }, forceNew: true });
  client.received = [];
  client.on("chat", (text) => client.received.push(text));
  client.fenced = new Promise((resolve) => client.on("fence", resolve));
  for (const room of rooms) assert.ok((await client.emitWithAck("join", room)).ok);
  return client;
}
const socket = await member("ada", "lobby", "news");
const muted = await member("bob", "lobby", "muted");
END

### joining-in-the-connect
cat >> requests.mjs <<'END'
assert.deepEqual((await new Promise((resolve) => reader.once("roomcast:session", resolve))).rooms, wanted);
reader.close();
END

### errors
cat >> requests.mjs <<'END'
assert.equal((await socket.emitWithAck("publish", target, "chat", "hello")).duplicate, true);
await socket.emitWithAck("publish", "lobby", "fence");
await Promise.all([socket.fenced, muted.fenced]);
assert.deepEqual([socket.received, muted.received], [["hello"], []]);

assert.deepEqual(Object.keys(page).sort(), ["count", "members", "next", "offset", "ok"]);
assert.deepEqual(Object.keys(page.members[0]).sort(), ["data", "id", "identity", "since", "state"]);
assert.deepEqual([page.count, page.members.length, typeof page.next], [3, 2, "string"]);

assert.deepEqual([history.complete, history.more, history.events[0].args], [true, false, [{ text: "hello" }]]);
assert.deepEqual(Object.keys(history.events[0]).sort(), ["args", "at", "event", "offset"]);

console.log(JSON.stringify(await socket.emitWithAck("join", muted.id)));
process.exit();
END
node requests.mjs > requests.log

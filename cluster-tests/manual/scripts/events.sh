# Hidden set-up and assertions for docs/reference/events.md.

### cluster
roomcast dev --nodes 1 > dev.log 2>&1 &
await_ready 3001 3000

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

const wanted = ["sports", "weather"];
const reader = io("http://127.0.0.1:3000", { auth: { "roomcast:join": wanted }, forceNew: true });
assert.deepEqual((await new Promise((resolve) => reader.once("roomcast:session", resolve))).rooms, wanted);
reader.close();
END

### errors
cat >> requests.mjs <<'END'
assert.equal((await socket.emitWithAck("publish", target, "chat", "hello")).duplicate, true);
await socket.emitWithAck("publish", "lobby", "fence");
await Promise.all([socket.fenced, muted.fenced]);
assert.deepEqual([socket.received, muted.received], [["hello"], []]);

const page = await socket.emitWithAck("members", "lobby", { limit: 2 });
assert.deepEqual(Object.keys(page).sort(), ["count", "members", "next", "offset", "ok"]);
assert.deepEqual(Object.keys(page.members[0]).sort(), ["data", "id", "identity", "since", "state"]);
assert.deepEqual([page.count, page.members.length, typeof page.next], [3, 2, "string"]);

const history = await socket.emitWithAck("history", "lobby", { last: 20 });
assert.deepEqual([history.complete, history.more, history.events[0].args], [true, false, [{ text: "hello" }]]);
assert.deepEqual(Object.keys(history.events[0]).sort(), ["args", "at", "event", "offset"]);

const present = await socket.emitWithAck("presence", "lobby");
assert.deepEqual(Object.keys(present).sort(), Object.keys(page).sort());
const changed = new Promise((resolve) => socket.once("presence", resolve));
await muted.emitWithAck("status", "busy");
const diff = await changed;
const [{ status_at, ...update }] = diff.update;
assert.deepEqual([diff.room, diff.from, update], ["lobby", present.offset, { id: muted.id, data: null, status: "busy" }]);
assert.ok(Math.abs(Date.now() - status_at) < 60_000, `status_at is ${status_at}`);

console.log(JSON.stringify(await socket.emitWithAck("join", muted.id)));
process.exit();
END
node requests.mjs > requests.log

# Hidden set-up and assertions for docs/guides/load-and-follow.md.

### the-client
cat > races.mjs <<'END'
import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import { io } from "socket.io-client";
import { follow } from "./follow.mjs";

async function until(condition) {
  for (const deadline = Date.now() + 60_000; !condition(); await sleep(10)) assert(Date.now() < deadline, `never: ${condition}`);
}
const database = { version: 0, items: [] };
const commit = (item) => ({ version: (database.version = database.items.push(item)), item });
async function publish(change) {
  const body = JSON.stringify({ rooms: ["races"], event: "change", args: [change] });
  const options = { method: "POST", headers: { "content-type": "application/json" }, body };
  while (!(await fetch("http://127.0.0.1:4001/v1/publish", options)).ok) await sleep(100);
}

// Each hook replaces one join or one load, in order.
const [joins, loads, received] = [[], [], []];
const hooked = (hooks, real) => (...args) => (hooks.shift() ?? ((call) => call()))(() => real(...args));
const socket = io("http://127.0.0.1:3001", { transports: ["websocket"], reconnectionDelay: 50, autoConnect: false });
socket.emitWithAck = hooked(joins, socket.emitWithAck.bind(socket));
socket.onAny((_, { item }) => received.push(item));
let shown;
follow(socket, "races", {
  load: hooked(loads, async () => structuredClone(database)),
  apply: (list, { item }) => list.items.push(item),
  render: (list) => (shown = structuredClone(list)),
});
async function deliver(change) {
  await publish(change);
  await until(() => received.includes(change.item));
}
async function isCurrent() {
  await until(() => shown?.version === database.version && !joins.length && !loads.length);
  assert.deepEqual(shown, database);
}
async function reconnectWithoutRecovery() {
  socket.disconnect();
  socket._pid = undefined; // the node may not have ended the old session yet
  await until(() => socket.io.engine.readyState === "closed");
  await publish(commit(`missed ${database.version}`));
  socket.connect();
}

// A change just before the join must be in the loaded state.
joins.push(async (join) => (await publish(commit("before join")), join()));
socket.connect();
await isCurrent();

// A new session reloads. One change is both live and in the state, and one is only live.
let isLoaded = false;
loads.push(async (load) => {
  await deliver(commit("both"));
  const state = await load();
  await deliver(commit("live"));
  isLoaded = true;
  return state;
});
await reconnectWithoutRecovery();
await until(() => isLoaded);
await isCurrent();
assert(!socket.recovered);

// Two servers publish in the wrong order, and the first reload fails.
const [first, second] = [commit("first"), commit("second")];
loads.push(() => Promise.reject(new Error("a test")));
await deliver(second);
await isCurrent();
await deliver(first);
await isCurrent();

// The connection breaks before the join, and the session is recovered outside the room.
joins.push(async () => {
  socket.io.reconnection(false).engine.close();
  await until(() => !socket.connected);
  setImmediate(() => setTimeout(() => socket.connect(), 1100)); // after the client's own retry timer
  throw new Error("disconnected");
});
await reconnectWithoutRecovery();
await isCurrent();
assert(socket.recovered);

// A slow response arrives after that of a newer attempt.
let release;
loads.push(async (load) => {
  const state = await load();
  await new Promise((resolve) => (release = resolve));
  return state;
});
await reconnectWithoutRecovery();
await until(() => release);
await reconnectWithoutRecovery();
await isCurrent();
release();
await sleep(0);
assert.deepEqual(shown, database);
process.exit(0);
END
node races.mjs

# Hidden set-up and assertions for docs/guides/recipes.md.

### notifications-set-up
# With a short minimum, a test can show that the room rule is in effect.
sed -i '1i retention_min = "1s"' cluster.toml
reader=$(openssl rand -hex 32)
echo "reader read $reader" >> api-tokens

### notifications
token=$(roomcast token --secret-file jwt-secret --aud rooms.acme.example --sub ada --ttl 1h)
node device.mjs phone ada "$token" > phone.log 2>&1 &
phone=$!
await_text "has shipped" phone.log
notify bob invoice-3 "Your invoice is ready"
notify ada arrived-17 "Your order has arrived"
await_text "has arrived" laptop.log
await_text "has arrived" phone.log
fails grep -q invoice laptop.log phone.log

# The default minimum removes a later event of another namespace. Bob's notification stays, although he is offline.
history() { curl -sf "127.0.0.1:4000/v1/history?$1" -H "authorization: Bearer $reader"; }
is_removed() { history 'namespace=/other&room=r' | grep '"complete":false'; }
curl -sf --retry 10 127.0.0.1:4000/v1/publish -H "authorization: Bearer $API_TOKEN" -H 'content-type: application/json' \
  -d '{"namespace":"/other","rooms":["r"],"event":"e"}'
eventually is_removed
history 'namespace=/notifications&room=user:bob' | grep invoice

# A proxy cuts the connection in place of the first response. The retry creates no second event.
cat > lossy.mjs <<'END'
import { createServer, request } from "node:http";

let responses = 0;
createServer((incoming, outgoing) => {
  incoming.pipe(request("http://127.0.0.1:4000/v1/publish", { method: "POST", headers: incoming.headers }, (response) => {
    console.log(`response ${++responses}: ${response.statusCode}`);
    if (responses === 1) outgoing.destroy();
    else response.pipe(outgoing.writeHead(response.statusCode));
  }));
}).listen(4010, "127.0.0.1", () => console.log("listening"));
END
node lossy.mjs > lossy.log 2>&1 &
await_text listening lossy.log
http_proxy=127.0.0.1:4010 notify cy same-key retried
grep "response 1: 200" lossy.log
grep "response 2: 200" lossy.log
test "$(history 'namespace=/notifications&room=user:cy' | grep -o retried | wc -l)" = 1

# A restarted device continues, and a token does not open another user's room.
kill "$phone"
wait "$phone" || true
notify ada missed-1 missed
node device.mjs phone ada "$token" > restarted.log 2>&1 &
node device.mjs phone bob "$token" > other.log 2>&1 &
await_text missed restarted.log
test "$(wc -l < restarted.log)" = 1
await_text forbidden other.log

### presence
roomcast dev --nodes 1 > dev.log 2>&1 &
cluster=$!
await_text "ready: open" dev.log
node online.mjs > online.log 2>&1 &
await_text "ada connected busy" online.log
kill $! "$cluster"
wait "$cluster"

### presence-in-rust
"$RUST_EXAMPLES/chat-server" 2> node.log &
await_ready 3000
cat > presence.mjs <<'END'
import assert from "node:assert";
import { io } from "socket.io-client";
const connect = (name) => io("http://127.0.0.1:3000/chat", { auth: { name }, forceNew: true });
const socket = connect("ada");
await socket.emitWithAck("join", "lobby");
const answer = await socket.emitWithAck("presence", "lobby");
const firstDiff = new Promise((resolve) => socket.on("presence", resolve));
assert.deepEqual(answer.members.map((member) => member.identity), ["ada"]);
await connect("bob").emitWithAck("join", "lobby");
const diff = await firstDiff;
assert.deepEqual([diff.from, diff.count, diff.join[0].identity], [answer.offset, 2, "bob"]);
process.exit(0);
END
node presence.mjs

### cursors
roomcast dev --nodes 1 > dev.log 2>&1 &
await_text "ready: open" dev.log
for user in ada bob; do node cursors.mjs $user > $user.log 2>&1 & done
await_text "ada 10 20" bob.log

### follow
# A low limit lets a test cause a gap.
echo 'retention_count = 20' > low.toml
roomcast dev --nodes 1 --document low.toml > dev.log 2>&1 &
await_ready 3001 3000
node server.mjs > server.log 2>&1 &
eventually curl -sf 127.0.0.1:3010
curl -sS 127.0.0.1:3010 -d milk
node page.mjs > page.log 2>&1 &
await_text "version 1: milk" page.log
curl -sS 127.0.0.1:3010 -d bread
await_text "version 2: milk, bread" page.log

cat > races.mjs <<'END'
import assert from "node:assert/strict";
import { connect, createServer } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";
import { Client } from "@roomcast/client";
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

// The client connects through this proxy. It loses the first response to a join, which is part of the connect.
const sockets = new Set();
let [isOffline, losesJoin] = [false, true];
function cut() {
  isOffline = true;
  for (const socket of sockets) socket.destroy();
}
createServer((socket) => {
  if (isOffline) return socket.destroy();
  const node = connect(3001, "127.0.0.1");
  for (const end of [socket, node]) sockets.add(end.on("error", () => {}));
  socket.pipe(node).on("data", (bytes) => (losesJoin && bytes.includes("roomcast:session") ? cut() : socket.write(bytes)));
}).listen(3011, "127.0.0.1");

// Each hook replaces one load, in order.
const [hooks, received] = [[], []];
const snapshot = async () => structuredClone(database);
const recovery = process.argv[2] === "recovered";
const client = new Client("http://127.0.0.1:3011", { auth: { recovery }, socket: { transports: ["websocket"], reconnectionDelay: 50 } });
let shown;
let loads = 0;
async function deliver(change) {
  await publish(change);
  await until(() => received.includes(change.item));
}
async function isCurrent() {
  await until(() => shown?.version === database.version && !hooks.length);
  assert.deepEqual(shown, database);
}
/** Returns whether the session was recovered. */
async function offline(action) {
  const { id } = client.state.get();
  cut();
  await until(() => client.state.get().status === "reconnecting");
  await action();
  isOffline = false;
  await until(() => client.state.get().status === "connected");
  return client.state.get().id === id;
}
/** Obsolete changes displace a change from the history. No later version reveals the loss. */
async function lose(change) {
  await publish(change);
  const history = async () => (await fetch("http://127.0.0.1:4001/v1/history?room=races")).text();
  while ((await history()).includes(change.item)) await publish({ version: 0, item: "obsolete" });
}

// During the first load, one change is both live and in the state, and one is only live.
hooks.push(async () => {
  await client.subscribe("races", { onEvent: ({ data }) => received.push(data.item), onGap() {} }).ready;
  await deliver(commit("both"));
  const state = await snapshot();
  await deliver(commit("live"));
  return state;
});
const loaded = follow(client, "races", {
  load: () => (loads++, (hooks.shift() ?? snapshot)()),
  apply: (list, { item }) => list.items.push(item),
  render: (list) => (shown = structuredClone(list)),
});
await until(() => isOffline);
assert.equal(loads, 0, "the load must wait for the join");
await publish(commit("before join"));
isOffline = losesJoin = false;
await loaded;
await isCurrent();
assert.equal(loads, 1);

// Two servers publish in the wrong order, and the first reload fails.
const [first, second] = [commit("first"), commit("second")];
hooks.push(() => Promise.reject(new Error("a test")));
await deliver(second);
await isCurrent();
await deliver(first);
await deliver(commit("third"));
await isCurrent();
assert.equal(loads, 3);

// A retained change arrives after a reconnect, without a reload.
assert.equal(await offline(() => publish(commit("retained"))), recovery);
await isCurrent();
assert.equal(loads, 3);

// A gap reloads the state.
await offline(() => lose(commit("dropped")));
await isCurrent();
assert.equal(loads, 4);

// A second gap occurs during a slow reload, whose response must not replace a newer state.
let release;
hooks.push(async () => {
  const state = await snapshot();
  await new Promise((resolve) => (release = resolve));
  return state;
});
await offline(() => lose(commit("before the slow load")));
await until(() => release);
await offline(() => lose(commit("during the slow load")));
await client.subscribe("races", { last: 1, onEvent() {}, onGap() {} }).ready;
release();
await sleep(0);
await isCurrent();
process.exit(0);
END
node races.mjs recovered
node races.mjs lost

### outbox-set-up
# A low limit lets a test evict a key.
echo 'keys_max = 20' > low.toml
roomcast dev --nodes 1 --document low.toml > dev.log 2>&1 &
await_ready 3001

### outbox
# These tests use a database of their own, which the running relay does not see.
mkdir faults && cp shop.py relay.py faults && cd faults
cat > faults.py <<'END'
import contextlib, json, socket, sqlite3, subprocess, threading, time, urllib.request
from shop import database, place_order

NODE = "127.0.0.1:4001"

def call(path, body=None):
    request = urllib.request.Request(f"http://{NODE}/v1/{path}", body, {"content-type": "application/json"})
    return json.load(urllib.request.urlopen(request))

def count(table):
    return database.execute(f"SELECT count(*) FROM {table}").fetchall()[0][0]

def new_events():
    global offset
    page = call("history?room=orders" + (f"&after={offset}" if offset else ""))
    offset = page["offset"]
    return [event["args"][0] for event in page["events"]]

def new_items():
    return [event["item"] for event in new_events()]

def start_relay(*nodes):
    return subprocess.Popen(["python3", "relay.py", *nodes], stdout=subprocess.PIPE, text=True)

def drain(*nodes):
    relay, deadline = start_relay(*nodes), time.monotonic() + 120
    while count("outbox"):
        assert relay.poll() is None and time.monotonic() < deadline
        time.sleep(0.05)
    relay.kill()
    relay.wait()

def crash_before_delete():
    database.execute("CREATE TRIGGER crash BEFORE DELETE ON outbox BEGIN SELECT RAISE(ABORT, 'a test'); END")
    assert start_relay(NODE).wait(120) != 0
    database.execute("DROP TRIGGER crash")

offset = None
assert new_items() == ["tea", "coffee"]

# An order is not committed without its event.
database.execute("CREATE TRIGGER full BEFORE INSERT ON outbox BEGIN SELECT RAISE(ABORT, 'a test'); END")
try:
    place_order("never")
except sqlite3.IntegrityError:
    database.execute("DROP TRIGGER full")
assert count("orders") == 0

# The relay crashes between the publish and the delete.
place_order("a")
place_order("b")
crash_before_delete()
assert new_items() == ["a"] and count("outbox") == 2
drain(NODE)
assert new_items() == ["b"]

# One node is down.
for item in "cde":
    place_order(item)
drain("127.0.0.1:4010", NODE)
assert new_items() == ["c", "d", "e"]

# A proxy cuts the connection twice: before a request has reached the node, and after the node has stored an event.
faults = ["lost-request", "lost-response"]

def forward_responses(node, relay, is_muted):
    with contextlib.suppress(OSError):
        while (data := node.recv(65536)) and not is_muted.is_set():
            relay.sendall(data)

def forward_requests(relay):
    is_muted = threading.Event()
    with relay, socket.create_connection(NODE.split(":")) as node, contextlib.suppress(OSError):
        threading.Thread(target=forward_responses, args=(node, relay, is_muted), daemon=True).start()
        while (data := relay.recv(65536)) and not (faults and faults[0].encode() in data):
            node.sendall(data)
        if not data:
            return
        is_muted.set()
        if faults.pop(0) == "lost-response":
            node.sendall(data)
            while "lost-response" not in str(call(f"history?room=orders&after={offset}")):
                time.sleep(0.05)

def accept(listener):
    while True:
        threading.Thread(target=forward_requests, args=(listener.accept()[0],), daemon=True).start()

threading.Thread(target=accept, args=(socket.create_server(("127.0.0.1", 4011)),), daemon=True).start()
items = [*faults, "later"]
for item in items:
    place_order(item)
drain("127.0.0.1:4011")
assert new_items() == items and not faults

# After its key is evicted, a row becomes a second event with the same ID.
place_order("f")
crash_before_delete()
call("publish-batch", json.dumps({"publishes": [{"rooms": ["x"], "event": "x", "key": str(n)} for n in range(20)]}).encode())
drain(NODE)
first, second = new_events()
assert first == second

# A row that is too large stops the relay, and no later row overtakes it.
place_order("x" * 1_000_001)
place_order("g")
assert start_relay(NODE).wait(120) == 1
assert new_items() == [] and count("outbox") == 2
END
python3 faults.py

### stream-set-up
# `make` would compile, so this function runs the target's command with the binary under test.
grep -qF 'python3 -B $(STREAM)/start.py $(PORT)' "$REPOSITORY/.ci/make/examples.mk"
make() {
  test "$1" = example-stream
  exec python3 "$REPOSITORY/node/examples/stream/start.py" 3000 roomcast dev --port 3000 --data-dir "$(mktemp -d -p .)"
}
# The example starts its cluster in another process group, so the runner would not end it.
stop_example() { kill "$(cat example.pid)" && wait "$(cat example.pid)" || true; }
trap stop_example EXIT

### stream
curl -sf 127.0.0.1:3020/ask -H 'origin: http://127.0.0.1:3020' -d '"Why?"'
has_words() { curl -sf '127.0.0.1:4001/v1/history?room=answers' | grep '"number": *3'; }
eventually has_words
stop_example
rm example.log

### stream-from-a-model
await_text "ready: open" example.log
cp "$REPOSITORY/node/examples/stream/page/room.js" room.mjs
cat > tabs.mjs <<'END'
import assert from "node:assert/strict";
import { createServer } from "node:http";
import { setTimeout as sleep } from "node:timers/promises";
import { io } from "socket.io-client";
import { read } from "./room.mjs";

async function until(condition) {
  for (const deadline = Date.now() + 90_000; !condition(); await sleep(10)) assert(Date.now() < deadline, `never: ${condition}`);
}
const post = (path, body) =>
  fetch(`http://127.0.0.1:3020${path}`, { method: "POST", headers: { origin: "http://127.0.0.1" }, body: JSON.stringify(body) });

// A mock model. The service publishes a word once the next word has begun.
let model;
createServer((_, response) => (model = response)).listen(11434, "127.0.0.1");
const write = (content, finish_reason) =>
  model.write(`data: ${JSON.stringify({ choices: [{ delta: { content }, finish_reason }] })}\n\n`);

function open(port, beforeHistory) {
  const socket = io(`http://127.0.0.1:${port}`, { transports: ["websocket"], reconnectionDelay: 50 });
  const tab = { socket, words: [], received: [] };
  const emit = socket.emitWithAck.bind(socket);
  socket.emitWithAck = async (...args) => (args[0] === "history" && (await beforeHistory?.(tab)), emit(...args));
  socket.onAny((_, { text }) => tab.received.push(text));
  read(socket, "answers", ["question", "word", "end"], (_, event, { text }) => tab.words.push(event === "end" ? "end" : text));
  return tab;
}

const first = open(3001);
await until(() => first.socket.connected);
await first.socket.emitWithAck("join", "answers");
await first.socket.emitWithAck("history", "answers");
await post("/ask", "Why?");
await until(() => model);
write("one two");
await until(() => first.words.includes("one "));

// The late tab receives one word both live and in the history.
const late = open(3002, async (tab) => {
  if (!tab.received.length) write(" three");
  await until(() => tab.received.length);
});
await until(() => late.words.includes("two "));

// Node 1 serves the first tab, and the service tries it first.
first.socket.io.opts.port = "3003";
first.socket.io.uri = "http://127.0.0.1:3003";
await post("/kill", 1);
write(" four five", "stop");
for (const tab of [first, late]) {
  await until(() => tab.words.includes("end"));
  assert.deepEqual(tab.words, ["Why?", "one ", "two ", "three ", "four ", "five", "end"]);
}
assert(first.socket.recovered);
process.exit(0);
END
node tabs.mjs

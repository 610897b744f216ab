# Hidden set-up and assertions for docs/guides/streaming.md.

### start
# `make` would compile, so this function runs the target's command with the binary under test.
grep -qF 'python3 -B $(STREAM)/start.py $(PORT)' "$REPOSITORY/Makefile"
make() {
  test "$1" = example-stream
  exec python3 "$REPOSITORY/node/examples/stream/start.py" 3000 roomcast dev --port 3000 --data-dir "$(mktemp -d -p .)"
}
# The example starts its cluster in another process group, so the runner would not end it.
stop_example() { kill "$(cat example.pid)" && wait "$(cat example.pid)" || true; }
trap stop_example EXIT

### start-2
curl -sf 127.0.0.1:3020/ask -H 'origin: http://127.0.0.1:3020' -d '"Why?"'
has_words() { curl -sf '127.0.0.1:4001/v1/history?room=answers' | grep '"number": *3'; }
eventually has_words
stop_example
rm example.log

### start-3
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

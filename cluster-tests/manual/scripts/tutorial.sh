# Hidden set-up and assertions for docs/start/tutorial.md.

### join-a-room-and
fails grep -q "not in this room" guest.log
pkill -P "$(cat guest.pid)"
pkill -P "$(cat development.pid)"
wait "$(cat development.pid)"

### kill-a-node
explain_bob() { roomcast explain --api 127.0.0.1:4001 --token-file api-tokens --identity bob > explained; }
is_connected() { explain_bob && grep -q "is connected to node" explained; }
eventually is_connected

### kill-a-node-2
test "$(sed -n '/reconnecting/,$ s/^ada: \([a-z]*\).*/\1/p' bob.log | xargs)" = "one two three"
fails grep -q missing bob.log
await_text "node $id restarted" dev.log
await_ready 3001 3002 3003
pkill -P "$(cat bob.pid)"

### build-your-application
cat > browser.mjs <<'END'
// Runs the page's script and the served bundle, with plain objects as elements.
import assert from "node:assert/strict";
import { io } from "socket.io-client";

const origin = "http://127.0.0.1:3015";
const request = (path, options) => fetch(origin + path, options);
const read = async (path) => (await request(path)).text();
assert.match(await read("/socket.io.min.js"), /Socket\.IO v4/);
const handshake = await fetch("http://127.0.0.1:3000/socket.io/?EIO=4&transport=polling", { headers: { origin } });
assert.equal(handshake.headers.get("access-control-allow-origin"), origin);

const page = {
  login: { user: { value: "bob" }, password: { value: "lovelace" } },
  compose: { text: { value: "<b>hello</b>" }, reset() {} },
  messages: { replaceChildren: (...items) => items.forEach((item) => console.log(item.textContent)) },
  notice: {},
};
globalThis.io = io;
const script = await read("/roomcast.min.js") + /"module">(.*)<\/script>/s.exec(await read("/"))[1];
new Function("document", "fetch", script)({ getElementById: (id) => page[id], createElement: () => ({}) }, request);
await page.login.onsubmit(new Event("submit"));
assert.equal(page.notice.textContent, "The sign-in failed.");
page.login.password.value = "builder";
await page.login.onsubmit(new Event("submit"));
page.compose.onsubmit(new Event("submit"));
END
node browser.mjs > browser.log 2>&1 &
await_text "ada: I owe Ada 100 euros." browser.log
await_text "bob: <b>hello</b>" browser.log

# Hidden set-up and assertions for docs/start/tutorial.md. The production page also uses the section `browser`.

### browser
cat > browser.mjs <<'END'
// Runs the page's script and the served bundle, with plain objects as elements. Writes the message list to USER.page.
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { io } from "socket.io-client";

const [origin, user, password, text] = process.argv.slice(2);
const request = (path, options) => fetch(origin + path, options);
const read = async (path) => (await request(path)).text();
assert.match(await read("/socket.io.min.js"), /Socket\.IO v4/);

const withoutTime = (item) => item.textContent.replace(/^\[\d.*?\] /, "");
const page = {
  login: { user: { value: user }, password: { value: "wrong" } },
  compose: { text: { value: text }, reset() {} },
  messages: { replaceChildren: (...items) => writeFileSync(`${user}.page`, items.map(withoutTime).join(", ")) },
  notice: {},
};
globalThis.io = io;
const script = await read("/roomcast.min.js") + /"module">(.*)<\/script>/s.exec(await read("/"))[1];
new Function("document", "fetch", script)({ getElementById: (id) => page[id], createElement: () => ({}) }, request);
await page.login.onsubmit(new Event("submit"));
assert.equal(page.notice.textContent, "The sign-in failed.");
page.login.password.value = password;
await page.login.onsubmit(new Event("submit"));
page.compose.onsubmit(new Event("submit"));
END

# shows USER MESSAGES: waits until the user's window shows exactly these messages.
shows() { eventually grep -qsxF -- "$2" "$1.page"; }
# window ORIGIN USER PASSWORD TEXT: signs in, and writes a message.
window() { node browser.mjs "$@" > "$2.log" 2>&1 & echo $! > "$2.pid"; }

# chat ORIGIN: Grace writes between Ada and Bob, so a leak of history or of a live event would appear in a list.
acme="ada: hello, bob: <b>hi</b>" globex="grace: alone"
chat() {
  window "$1" ada lovelace hello
  shows ada "ada: hello"
  window "$1" grace hopper alone
  shows grace "$globex"
  window "$1" bob builder "<b>hi</b>"
  shows ada "$acme"
  shows bob "$acme"
}

### chat
chat http://127.0.0.1:3015
eventually curl -sf -D headers -H 'origin: http://127.0.0.1:3015' '127.0.0.1:3000/socket.io/?EIO=4&transport=polling'
grep -qi '^access-control-allow-origin: http://127.0.0.1:3015' headers

### test-the-isolation
shows grace "$globex, grace: My own company"
echo "$GRACE" > grace-token
fails roomcast check --namespace /org-acme --room chat:general --client-token-file grace-token 2> rejected.log
grep -q 'does not admit this client' rejected.log

explain_bob() { roomcast explain --api 127.0.0.1:4001 --token-file admin-token --namespace /org-acme --identity bob > explained; }
is_connected() { explain_bob && grep -q "is connected to node" explained; }
eventually is_connected
# Bob's window is paused during the next step, so that it certainly misses the messages.
kill -STOP "$(cat bob.pid)"

### kill-a-node
kill -CONT "$(cat bob.pid)"
for user in ada bob; do shows $user "$acme, ada: one, ada: two, ada: three"; done
node say.mjs "$GRACE" globex chat:general last
shows grace "$globex, grace: My own company, grace: last"
await_text "node $id restarted" dev.log
await_ready 3001 3002 3003

### publish-from-your-server
shows bob "$acme, ada: one, ada: two, ada: three, (server): Your report is ready"
shows ada "$acme, ada: one, ada: two, ada: three"

# Hidden set-up and assertions for docs/guides/permissions.md.

### start
TOKEN= node client.mjs > guest
test "$(xargs < guest)" = "lobby: joined team:red: forbidden team:green: forbidden"
TOKEN=nonsense node client.mjs > rejected || true
grep -q token_invalid rejected

### expiry-and-renewal
cat >> retry.mjs <<'END'
import assert from "node:assert/strict";
import { io } from "socket.io-client";

let calls = 0;
async function getToken() {
  if (++calls === 1) throw new Error("the login service is down");
  return process.env.TOKEN;
}
const socket = io("http://127.0.0.1:3000", { auth });
assert.ok((await socket.emitWithAck("history", "user:u42", {})).ok);
assert.ok(calls >= 2);

// Renewal on the open connection.
assert.equal((await socket.emitWithAck("token", "nonsense")).error.code, "token_invalid");
assert.equal((await socket.emitWithAck("join", "team:red")).error.code, "forbidden");
assert.deepEqual(await socket.emitWithAck("token", process.env.RENEWED), { ok: true });
assert.ok((await socket.emitWithAck("join", "team:red")).ok);
socket.close();
END
TOKEN=$(roomcast token --secret-file jwt-secret --aud rooms.acme.example --sub u42)
RENEWED=$(roomcast token --secret-file jwt-secret --aud rooms.acme.example --sub u42 --claim teams=red,) node retry.mjs

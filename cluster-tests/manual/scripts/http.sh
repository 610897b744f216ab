# Hidden set-up and assertions for docs/reference/http.md.

### start
dev() { roomcast dev "$@" > dev.log 2>&1 & cluster=$!; }
stop_dev() { kill "$cluster"; wait "$cluster" || true; }
holds() { curl -sf "$api/v1/$1" | jq -e "$2"; }
post() { curl -sf "$api/v1/$1" -H "$json" -d "$2" | jq -er "${3:-.ok}"; }
dev --nodes 1 --data-dir one
await_ready 3001 3000
cat > clients.mjs <<'END'
import { io } from "socket.io-client";

for (const [identity, ...rooms] of [["ada", "lobby"], ["bob", "lobby", "staff"], ["eve", "banned"]]) {
  const socket = io("http://127.0.0.1:3000/chat", { auth: { identity }, forceNew: true });
  socket.onAny((name, ...args) => console.log(identity, name, JSON.stringify(args)));
  socket.on("vote", (ack) => ack("yes"));
  socket.on("disconnect", (reason) => console.log(identity, reason));
  for (const room of rooms) await socket.emitWithAck("join", room);
}
console.log("joined");
END
node clients.mjs > clients.log 2>&1 &
clients=$!
await_text joined clients.log

### publishing
post publish '{"namespace":"/chat","rooms":["lobby"],"event":"typing","class":"volatile"}' '.ok and .offset == null'
grep -P '"outcomes":\[\{"ok":true.*\},\{"ok":true' "$OUTPUT"
post emit-with-ack '{"namespace":"/chat","rooms":["lobby"],"event":"vote"}' '.answers[0].args == ["yes"] and .missing == []'
await_text 'ada line ["ann","hello"' clients.log
await_text 'eve one' clients.log
await_text 'eve two' clients.log
await_text 'ada file [{"type":"Buffer","data":[104,101,108,108,111]}' clients.log

### reading-state
grep -oP '\{"ok":true,"sockets":.*?"next":null\}' "$OUTPUT" | jq -e '[.sockets[].identity] == ["ada"]'
await_text '"count":2,"members"'
grep -P '"rooms":\[\{[^}]*"lobby"' "$OUTPUT"
await_text '"event":"line","args":["ann","hello"]'

### changing-rooms
post sockets-leave '{"namespace":"/chat","rooms":["lobby"],"except":["staff"],"leave":["vip"]}'
post disconnect-sockets '{"namespace":"/chat","rooms":["banned"],"close":true}'
eventually holds 'members?namespace=/chat&room=vip' '[.members[].identity] == ["bob"]'
await_text 'eve io server disconnect' clients.log
socket=$(holds 'sockets?namespace=/chat&room=lobby' '.sockets[0].id')
post set-data '{"namespace":"/chat","socket":'"$socket"',"data":{"mood":"calm"}}'
eventually holds 'sockets?namespace=/chat&room=lobby' '.sockets[0].data == {mood: "calm"}'

### revoking-client-tokens
test "$(grep -oF '{"ok":true}' "$OUTPUT" | wc -l)" = 2
has_revocations() { curl -sf $api/metrics | grep -P '^roomcast_revocations\{.*\} 2$'; }
eventually has_revocations
post lift-revocation '{"token":"b3f1"}'
holds revocations '[.revocations[] | .identity, .complete] == ["u42", true]'
post renew-tokens '{"namespace":"/chat","identity":"u7"}'
post close-namespaces '{"namespaces":["/trial-*"]}'
holds fences '.fences == [{namespaces: "/trial-*", closed: true, location: "here", complete: true}]'

### deleting
holds 'history?namespace=/chat&room=news' '[.events[] | .event, .args] == ["roomcast:deleted", [{offset: "'"$offset"'"}]] and .complete'

### followed-event
await_text 'event: mark' follow.log
post publish '{"namespace":"/chat","rooms":["lobby"],"event":"line","args":["ann","bye"]}'

### consuming-the-event-stream
fails grep -E 'hello|gap' follow.log
kill "$clients"
stop_dev
dev --data-dir three
await_ready 3001 3002 3003
both_respond() {
  curl -sf $api/v1/server-side-emit -H "$json" -d '{"namespace":"/chat","event":"probe","with_ack":true}' |
    jq -e '(.answers | length) == 2'
}
eventually both_respond
post 'drain?node=3' '{}'
eventually grep -q 'node 3 .*exited' dev.log

### status-and-admin-routes
await_text '"namespace":{"name":"/chat","group":'
grep -P '"hash":"[0-9a-f]{32}"' "$OUTPUT"

### tokens
stop_dev
dev --nodes 1 --data-dir one --document cluster.toml
await_ready 3001
# The node has its stored document until the new one is applied.
needs_token() { test "$(curl -s -o /dev/null -w '%{http_code}' $api/v1/rooms)" = 401; }
eventually needs_token

### drained
await_text '{"ok":true,"rooms":[]'
eventually grep -q 'node 1 .*exited' dev.log

# Hidden set-up and assertions for docs/guides/clients.md.

### unmodified-libraries
roomcast dev --nodes 1 > dev.log 2>&1 &
await_ready 3001 3000
has_members() { curl -sf "127.0.0.1:4001/v1/members?room=$1" | jq -e ".count == $2"; }
publish() {
  curl -sf 127.0.0.1:4001/v1/publish -H 'content-type: application/json' \
    -d "{\"rooms\":[\"$1\"],\"event\":\"$2\",\"args\":[\"$3\"]}"
}

### javascript
echo 'const getToken = async () => "", show = console.log, reload = () => socket.emit("join", "lobby");' >> listen.mjs
npm install socket.io-client
node listen.mjs > javascript.log &
eventually has_members lobby 1
publish lobby chat hello
eventually grep -qx hello javascript.log

### durable-subscribers
cat >> subscriber.mjs <<'END'
const store = console.log, reload = () => console.log("reload");
// The node handles a socket's events in order, so the acknowledgement of this join follows the `ack`.
socket.onAnyOutgoing((name) => name === "ack" && setImmediate(() => socket.emit("join", "post", () => process.exit())));
END
node subscriber.mjs > first.log &
first=$!
eventually has_members post 1
publish post letter one
wait "$first"
publish post letter two
test "$(xargs < first.log) $(node subscriber.mjs)" = "reload one two"

# Hidden set-up and assertions for docs/guides/clients.md.

### set-up
roomcast dev --nodes 1 > dev.log 2>&1 &
await_ready 3001 3000
has_members() { curl -sf "127.0.0.1:4001/v1/members?room=$1" | jq -e ".count == $2"; }
publish() {
  curl -sf 127.0.0.1:4001/v1/publish -H 'content-type: application/json' \
    -d "{\"rooms\":[\"$1\"],\"event\":\"$2\",\"args\":[\"$3\"]}"
}

### session
echo 'const getToken = async () => "", show = console.log, reload = () => socket.emit("join", "lobby");' >> listen.mjs
npm install socket.io-client
node listen.mjs > javascript.log &
eventually has_members lobby 1
publish lobby chat hello
eventually grep -qx hello javascript.log

### durable-subscribers
cat >> subscriber.mjs <<'END'
const show = console.log, reload = () => console.log("reload");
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

### languages-set-up
roomcast dev --nodes 1 > dev.log 2>&1 &
await_ready 3001 3000
echo 'const getToken = async () => "", show = console.log, reload = () => show("reload");' > follow.mjs
echo 'get_token, show, reload = str, print, lambda: print("reload")' | tee follow.py > follow_asyncio.py
echo 'async def get_token(): return ""' >> follow_asyncio.py

### languages
# The blocking program is the asyncio program without `async` and `await`.
sed -nE '/^offset = None/,$ { s/(async|await) //g; s/asyncio.run\((.*)\)/\1/; p; }' follow_asyncio.py >> follow.py
npm install socket.io-client
node follow.mjs > javascript.log &
python3 -u follow.py > blocking.log &
"$REPOSITORY/.tools/venv/bin/python" -u follow_asyncio.py > asyncio.log &
printed() { for log in javascript blocking asyncio; do test "$(xargs < $log.log)" = "$1" || return; done; }
eventually printed reload
curl -sf 127.0.0.1:4001/v1/publish -H 'content-type: application/json' -d '{"rooms":["lobby"],"event":"chat","args":["hello"]}'
eventually printed "reload hello"

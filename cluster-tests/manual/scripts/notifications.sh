# Hidden set-up and assertions for docs/guides/notifications.md.

### configure-a-node
# With a short default minimum, a test can show that the room rule is in effect.
export ROOMCAST_RETENTION_MIN=1s
reader=$(openssl rand -hex 32)
echo "reader read $reader" >> api-tokens

### try-it
await_text "has arrived" phone.log
fails grep -q invoice laptop.log phone.log

# The default minimum removes a later event of another namespace. Bob's notification stays, although he is offline.
history() { curl -sf "127.0.0.1:4000/v1/history?$1" -H "authorization: Bearer $reader"; }
is_removed() { history 'namespace=/other&room=r' | grep '"complete":false'; }
curl -sf --retry 10 127.0.0.1:4000/v1/publish -H "authorization: Bearer $API_TOKEN" -H 'content-type: application/json' \
  -d '{"namespace":"/other","rooms":["r"],"event":"e"}'
eventually is_removed
history 'namespace=/notifications&room=user:bob' | grep invoice

# The response to the first publish is lost.
cat > lossy.mjs <<'END'
const real = fetch;
globalThis.fetch = async (...args) => {
  globalThis.fetch = real;
  await real(...args);
  throw new Error("a test");
};
END
node --import ./lossy.mjs notify.mjs cy retried
test "$(history 'namespace=/notifications&room=user:cy' | grep -o retried | wc -l)" = 1

# A restarted device continues, and a token does not open another user's room.
pkill -P "$(cat phone.pid)"
node notify.mjs ada missed
token=$(roomcast token --secret-file jwt-secret --aud rooms.acme.example --sub ada)
node device.mjs phone ada "$token" > restarted.log 2>&1 &
node device.mjs phone bob "$token" > other.log 2>&1 &
await_text missed restarted.log
test "$(wc -l < restarted.log)" = 1
await_text forbidden other.log

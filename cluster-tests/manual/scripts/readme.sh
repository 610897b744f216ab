# Hidden set-up and assertions for README.md.

### connect-a-client
roomcast dev --nodes 1 > dev.log 2>&1 &
await_text "ready: open" dev.log
npm install socket.io-client
node client.mjs > client.log 2>&1 &
await_text "a new session" client.log
await_text "hi there" client.log
node chat.mjs > chat.log 2>&1 &
await_text "'hi there', 'hello'" chat.log

### go-live
mkdir production && cp policy.toml production/
roomcast dev --nodes 1 --mode production --strict on --port 3004 --data-dir production > production.log 2>&1 &
await_text "ready: open" production.log
roomcast token --secret-file production/jwt-secret --aud roomcast-dev --sub ada > token
roomcast check --url http://127.0.0.1:3004 --client-token-file token
fails roomcast check --url http://127.0.0.1:3004

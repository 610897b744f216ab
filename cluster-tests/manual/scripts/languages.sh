# Hidden set-up and assertions for docs/guides/languages.md.

### start
roomcast dev --nodes 1 > dev.log 2>&1 &
await_ready 3001 3000
echo 'const getToken = async () => "", show = console.log, reload = () => show("reload");' > follow.mjs
echo 'get_token, show, reload = str, print, lambda: print("reload")' | tee follow.py > follow_asyncio.py
echo 'async def get_token(): return ""' >> follow_asyncio.py

### without-asyncio
npm install socket.io-client
node follow.mjs > javascript.log &
python3 -u follow.py > blocking.log &
"$REPOSITORY/.tools/venv/bin/python" -u follow_asyncio.py > asyncio.log &
printed() { for log in javascript blocking asyncio; do test "$(xargs < $log.log)" = "$1" || return; done; }
eventually printed reload
curl -sf 127.0.0.1:4001/v1/publish -H 'content-type: application/json' -d '{"rooms":["lobby"],"event":"chat","args":["hello"]}'
eventually printed "reload hello"

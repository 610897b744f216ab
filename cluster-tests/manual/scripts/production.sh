# Hidden set-up and assertions for docs/guides/production.md.

### tutorial-files
PYTHONPATH=$REPOSITORY/cluster-tests/manual python3 - <<'END'
from pathlib import Path
from page import ROOT, parts

for step in parts(ROOT / "docs/start/tutorial.md")[0]:
    if step.kind == "file":
        Path(step.argument).parent.mkdir(exist_ok=True)
        Path(step.argument).write_text(step.text)
END
cp ../node_modules/{socket.io-client/dist/socket.io,@roomcast/client/dist/roomcast}.min.js public/

### call-the-api
# Each customer sees only its own messages.
shows ada "$acme, (server): Welcome"
post publish '{"namespace":"/org-globex","rooms":["chat:general"],"event":"chat","args":[{"text":"last"}],"key":"last"}'
shows grace "$globex, (server): last"

api() { curl -s -o /dev/null -w '%{http_code}' --cacert ca/service.crt "https://127.0.0.11:4000$1" "${@:2}"; }
test "$(api /metrics)" = 401
test "$(api /metrics -H "authorization: Bearer $(cat secrets/prometheus-token)")" = 200
test "$(api /v1/slow -H "authorization: Bearer $(cat secrets/app-token)")" = 403
public() { curl -s -o /dev/null -w '%{http_code}' --cacert ca/service.crt "https://localhost:4443$1" -H "authorization: Bearer $(cat "secrets/$2")"; }
test "$(public '/v1/history?namespace=/org-acme&room=chat:general' app-token)" = 200
test "$(public /v1/status ops-token)" = 403
for n in 1 2 3; do test -f node$n/data/node.json; done

# The fourth node is a gateway.
roomcast status --api https://127.0.0.11:4000 --ca-file ca/service.crt --token-file secrets/ops-token > status
grep -A1 '^gateway' status | grep -q 127.0.0.14:5000

# An empty list of rooms is rejected.
empty() { api "/v1/$1" -H "authorization: Bearer $(cat secrets/ops-token)" -H 'content-type: application/json' -d "{\"rooms\":[],$2}"; }
for path in publish emit-with-ack; do test "$(empty $path '"event":"e"')" = 400; done
for verb in join leave; do test "$(empty sockets-$verb "\"$verb\":\"a\"")" = 400; done
test "$(empty disconnect-sockets '"close":true')" = 400
curl -sS --cacert ca/service.crt https://127.0.0.11:4000/v1/publish-batch -H "authorization: Bearer $(cat secrets/ops-token)" \
  -H 'content-type: application/json' -d '{"publishes":[{"rooms":[],"event":"e"},{"all":true,"event":"e"}]}' > batch
grep -q 'names no room.*"offset"' batch

# A node rejects a reloaded policy with a mistake.
echo '"chat:${org}" = "join"' >> node3/policy.toml
await_text 'is part of the name' node3.log

# A token without the audience is rejected.
sign '"sub":"u42","org":"acme"' > secrets/check-token
fails check /org-acme 2> rejected
grep -q audience rejected

# A token without a customer is rejected.
sign '"sub":"u42","aud":"rooms.acme.example"' > secrets/check-token
fails check /org-acme 2> rejected
grep -q 'does not admit this client' rejected

# The nodes see the client's address, not that of HAProxy or the one that the client claims.
polling="https://localhost:3443/socket.io/?EIO=4&transport=polling"
client() { curl -4 -sSf --cacert ca/service.crt --interface 127.0.0.99 -H 'x-forwarded-for: 192.0.2.1' "$@"; }
eventually client -D headers -H 'origin: https://app.acme.example' "$polling"
grep -qi '^access-control-allow-origin: https://app.acme.example' headers
eventually grep -q 'session opened.*remote=127.0.0.99:' node{1,2,3,4}.log

# Hidden set-up and assertions for docs/guides/customers.md.

### routing-by-customer
test "$(node client.mjs acme "$(token globex)")" = "rejected: forbidden"
for org in acme globex; do await_text "note before" $org.log; done
responds() { test "$(curl -s -o /dev/null -w '%{http_code}' "${@:2}")" = $1; }
# direct STATUS PORT TOKEN CUSTOMER TEXT: publishes once, without HAProxy.
direct() {
  responds $1 127.0.0.1:$2/v1/publish -H "authorization: Bearer $(cat $3-token)" -H 'content-type: application/json' \
    -d '{"namespace":"/org-'$4'","rooms":["user:ada@'$4'"],"event":"note","args":["'$5'"],"key":"'$5'"}'
}
eventually direct 200 4001 acme acme before
direct 403 4001 acme globex foreign
responds 400 '127.0.0.1:3000/socket.io/?EIO=4&transport=polling'
responds 400 127.0.0.1:4000/v1/status

### usage
grep -E '^name +connected +away +rooms +events ' "$OUTPUT"
for org in acme globex; do grep -E "^/org-$org +1 +0 +1 +1 " "$OUTPUT"; done
publish initech old

### suspending
test "$(node client.mjs initech "$(token initech)")" = "rejected: namespace_closed"
roomcast namespace open /org-initech $A
retains() {
  curl -sf '127.0.0.1:4001/v1/history?namespace=/org-initech&room=user:ada@initech&last=9' -H "authorization: Bearer $(cat ops-token)" |
    jq -e ".events | length == $1"
}
publish initech reopened
eventually retains 2
roomcast namespace close /org-initech $A

### purging
eventually retains 0
direct 409 4001 app initech closed

### split-begun
direct 503 4001 app acme late
publish globex during

### split-restored
direct 503 4002 app acme early

### splitting-a-cell
# The client cannot reach the new cell yet, so it must receive `missed` by replay. The key `before` has moved too.
for text in before missed; do eventually direct 200 4002 app acme $text; done
direct 503 4001 app acme late
direct 503 4002 app globex misrouted
direct 503 4002 app hooli misrouted

### splitting-a-cell-2
for org in acme globex; do publish $org after; await_text "note after" $org.log; done
test "$(paste -sd, acme.log)" = "new session,note before,recovered,note missed,note during,note after"
test "$(paste -sd, globex.log)" = "new session,note before,note during,note after"

### if-a-split-is
roomcast split begin /org-globex $A
roomcast namespace list $A > states
grep '^/org-acme .*elsewhere' states
grep '^/org-globex .*leaving' states
roomcast split abandon $A
publish globex abandoned
await_text "note abandoned" globex.log
test "$(tail -n +5 globex.log | paste -sd,)" = "recovered,note abandoned"

### running-several-cells
eventually publish hooli first # HAProxy reloads asynchronously
eventually direct 200 4002 app hooli second
direct 409 4001 app hooli misrouted

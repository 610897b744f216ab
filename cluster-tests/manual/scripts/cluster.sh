# Hidden set-up and assertions for docs/guides/cluster.md.

### three-nodes
practice_token=$(cut -d" " -f3 tokens)
for n in 1 2 3; do curl -sf -H "authorization: Bearer $practice_token" 127.0.0.1:400$n/v1/status | jq -e '.ready and (.nodes | length == 3)'; done

# Assertions for the pages that include this one. NODE is the number in the node's file name.
# practice_api NODE PATH [CURL_OPTION...]
practice_api() {
  curl -sf -H "authorization: Bearer $practice_token" "${@:3}" "${PRACTICE_SCHEME:-http}://127.0.0.1:400$1/v1/$2"
}
practice_matches() { practice_api "$1" "$2" | jq -e "$3"; }
# practice_publish NODE EVENT
practice_publish() {
  eventually practice_api "$1" publish -H 'content-type: application/json' \
    -d "{\"namespace\":\"/lobby\",\"rooms\":[\"test\"],\"event\":\"$2\",\"key\":\"$2\"}"
}
# practice_history NODE "EVENT EVENT...": waits until the node has exactly these events.
practice_history() {
  eventually practice_matches "$1" 'history?namespace=/lobby&room=test' "[.events[].event] | join(\" \") == \"$2\""
}
# practice_status NODE CONDITION: waits until the node's status meets the jq condition.
practice_status() { eventually practice_matches "$1" status "$2"; }

### members
practice_publish 1 before

### adding-a-node
practice_history 4 before
practice_status 1 '[.nodes[] | [.id, .votes]] == [[1, true], [2, true], [3, true], [4, false]]'

### removing-a-node
wait "$(cat node4.pid)"
for n in 1 2 3; do practice_status $n '[.nodes[] | [.id, .votes]] == [[1, true], [2, true], [3, true]]'; done

### changing-an-address
for n in 1 3; do practice_status $n '.nodes[] | select(.id == 2) | .up and .address == "127.0.0.1:5012"'; done
practice_publish 1 after
practice_history 2 "before after"

### gateways
practice_status 1 '(.gateways | length == 1) and (.nodes | length == 3)'
roomcast check --url http://127.0.0.1:3005 --namespace /lobby
stop 5
wait "$(cat node5.pid)"
practice_status 1 '.gateways == []'

# Hidden set-up and assertions for docs/guides/cluster.md.

### three-nodes
for n in 1 2 3; do curl -sf 127.0.0.1:400$n/v1/status | jq -e '.ready and (.nodes | length == 3)'; done

# Assertions for the pages that include this one. NODE is the number in the node's file name.
# practice_api NODE PATH [CURL_OPTION...]
practice_api() {
  curl -sf -H "authorization: Bearer $(cat tokens)" "${@:3}" "${PRACTICE_SCHEME:-http}://127.0.0.1:400$1/v1/$2"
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

# Hidden set-up and assertions for docs/guides/disks.md.

### before-the-loss
practice_publish 2 first
# Bad input: an unknown node, and a removal that would leave no majority.
rejected() { if "$@"; then echo "not rejected: $*" >&2; return 1; fi; }
rejected roomcast remove-node 9 --api 127.0.0.1:4001 --token-file tokens
stop 3
rejected roomcast remove-node 2 --api 127.0.0.1:4001 --token-file tokens
start 3; ready 3

### replacing-a-node
practice_status 1 '[.nodes[] | [.id, .votes]] == [[1, true], [2, true], [4, true]]'
practice_publish 1 second
practice_history 3 "first second"

### when-a-majority-is-lost
practice_publish 1 third
for n in 1 2 3; do practice_history $n "first second third"; done

### backup
head -c -1 monday.backup > cut.backup
rejected roomcast backup verify cut.backup
practice_publish 2 discarded
# More revocations than one page has.
for user in $(seq 1001); do
  printf 'next\nfail\nurl=127.0.0.1:4001/v1/revoke\nheader="authorization: Bearer %s"\n' "$practice_token"
  printf 'header="content-type: application/json"\ndata={"identity":"user-%s"}\n' "$user"
done | tail -n +2 | curl --silent --parallel --parallel-max 8 --config - > /dev/null
rejected env -u ROOMCAST_CONFIG roomcast revocations --api 127.0.0.1:4001
original=$(practice_api 1 status | jq .cluster_id)

### interrupted-restore
# The earlier recovery has added a revocation without an identity.
jq -e 'map(.identity | values) | unique | length == 1001' revocations.json
# A bad file is rejected. A killed command leaves a directory from which no empty cluster starts.
rejected roomcast restore --config node1.toml --from cut.backup
mkfifo slow
roomcast restore --config node1.toml --from slow &
restoring=$!
exec 9> slow
cat cut.backup >&9
until [ -d data1/unfinished ]; do sleep 0.1; done
kill -9 $restoring
exec 9>&-
wait $restoring || true
status=0
timeout 20 roomcast serve --config node1.toml || status=$?
test $status != 0 && test $status != 124
rm -r data1

### restore
practice_publish 1 restored
for n in 1 2 3; do practice_history $n "first second third restored"; done
practice_status 1 ".cluster_id != $original"
restored=$(practice_api 1 status | jq .cluster_id)

### copies-of-disks
practice_publish 1 uncopied
# Bad input: a copy that was interrupted.
cp -a copies/data2 partial && rm -r partial/log
rejected roomcast recover --verify --data-dir partial
# Bad input: rsync copies the file that records the log's end last.
cp -a copies/data2 unfinished && rm unfinished/log/synced*
rejected roomcast recover --verify --data-dir unfinished
# Bad input: a copy with one damaged event.
cp -a copies/data2 damaged && LC_ALL=C sed -i 's/restored/restorez/g' damaged/log/log-*
rejected roomcast recover --verify --data-dir damaged

### starting-from-a-copy
practice_history 2 "first second third restored uncopied"

### putting-all-copies-back
practice_history 3 "first second third restored"
practice_status 1 ".cluster_id == $restored"

### moving-data-directories
practice_publish 2 moved
practice_history 2 "first second third restored moved"

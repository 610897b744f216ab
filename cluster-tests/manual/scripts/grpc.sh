# Hidden set-up and assertions for docs/reference/grpc.md.

### start
roomcast dev --nodes 1 > dev.log 2>&1 &
mkdir proto
cp -r "$REPOSITORY/proto/proto" proto/
await_ready 3001

### operations
await_text 'True mark' publish.log
head -1 publish.log | grep -P '^\S+ False$'
curl -sf '127.0.0.1:4001/v1/history?namespace=/chat&room=lobby' | jq -e '[.events[].args] == [["ann", "hello"]]'
curl -sf 127.0.0.1:4001/v1/publish -H 'content-type: application/json' -d '{"namespace":"/chat","all":true,"event":"next"}'
await_text 'True event' publish.log

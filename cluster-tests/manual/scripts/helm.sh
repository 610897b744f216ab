# Hidden set-up and assertions for helm/README.md.

### serving-namespaces
roomcast dev --nodes 1 --api-token-file tokens > dev.log 2>&1 &
await_ready 3001
status_for() {
  curl -s -o /dev/null -w '%{http_code}' 127.0.0.1:4001/v1/rooms -H "authorization: Bearer $(grep "^$1" tokens | cut -d' ' -f3)"
}
test "$(status_for ops) $(status_for chat-backend)" = "200 403"

# Hidden set-up and assertions for client-sdk/web/README.md.

### presence
roomcast dev --nodes 1 > dev.log 2>&1 &
await_text "ready: open" dev.log
node hello.mjs > hello.log 2>&1 &
for text in "ada: hello" "ada: to both" "events: 2" "ada connected busy"; do await_text "$text" hello.log; done

# Hidden set-up and assertions for docs/guides/sizing.md.

### production-node
openssl rand -hex 32 > jwt-secret
roomcast serve --node-id 1 --data-dir data --initial-cluster 1=127.0.0.1:5000 \
  --jwt-secret-file jwt-secret --jwt-audience rooms --policy-file policy.toml 2> node.log &
await_ready 3000

### json-report
roomcast-bench http://127.0.0.1:3000/bench --token-file bench-tokens --clients 20 --rate 10 --duration 1s --json > report.json
jq -e '.result == "passed" and .deliveries == {received: 100, lost: 0, repeated: 0, reordered: 0, unverified: 0}' report.json

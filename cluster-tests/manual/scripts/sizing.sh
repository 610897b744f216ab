# Hidden set-up and assertions for docs/guides/sizing.md.

### production-node
openssl rand -hex 32 > jwt-secret
printf 'jwt_secret_file = "jwt-secret"\njwt_audience = "rooms"\n' | cat - policy.toml > cluster.toml
roomcast serve --node-id 1 --data-dir data --initial-cluster 1=127.0.0.1:5000 --document cluster.toml --create 2> node.log &
await_ready 3000

### json-report
roomcast-bench http://127.0.0.1:3000/bench --token-file bench-tokens --clients 20 --rate 10 --duration 1s --json > report.json
jq -e '.result == "passed" and .deliveries == {received: 100, lost: 0, repeated: 0, reordered: 0, unverified: 0}' report.json

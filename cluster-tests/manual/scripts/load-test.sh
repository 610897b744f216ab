# Hidden set-up and assertions for docs/guides/load-test.md.

### test-a-production-cluster
openssl rand -hex 32 > jwt-secret
roomcast serve --node-id 1 --data-dir data --initial-cluster 1=127.0.0.1:5000 \
  --jwt-secret-file jwt-secret --policy-file policy.toml 2> node.log &
await_ready 3000

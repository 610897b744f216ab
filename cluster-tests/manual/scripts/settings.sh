# Hidden set-up and assertions for docs/guides/settings.md.

### changing-settings
for n in 1 2 3; do practice_matches $n status '.settings[] | select(.key == "retention") | .value == "1h"'; done

### rotation
old=$(printf %s "$practice_token" | sha256sum | cut -c1-8)
curl -sf 127.0.0.1:4001/metrics > metrics
grep "^roomcast_api_token_uses_total{.*fingerprint=\"$old\".* [1-9]" metrics
sed -i 1d tokens
roomcast apply
fails practice_api 2 status
practice_token=$(cut -d" " -f3 tokens)
practice_api 2 status

### errors-and-warnings
sed '1i retention_by_room = "/#inbox:{sub}=7d"' cluster.toml > mistake.toml
fails roomcast apply mistake.toml 2> rejected
grep -q 'line 1.*only the policy takes claims' rejected

# The status shows an invalid configuration file until it is corrected.
echo 'groups = 0' >> node1.toml
eventually practice_matches 1 problems 'any(.problems[]; .name == "FileRefused")'
sed -i '/^groups/d' node1.toml
eventually practice_matches 1 problems 'all(.problems[]; .name != "FileRefused")'

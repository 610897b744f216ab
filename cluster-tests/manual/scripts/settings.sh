# Hidden set-up and assertions for docs/guides/settings.md.

### start
# The checksum after the JSON is no input for jq.
for n in 1 2 3; do eventually jq -en 'input.proposed.retention == "30m"' data$n/settings.json; done

### changing-settings
for n in 1 2 3; do practice_status $n '.settings[] | select(.key == "retention") | .value == "1h"'; done
eventually practice_matches 1 problems 'all(.problems[]; .name != "SettingsDiffer")'

### errors-and-warnings
fails roomcast config check --config node1.toml --retention-by-room '/#inbox:{sub}=7d' 2> rejected
grep -q 'only the policy takes claims' rejected

# The status shows a rejected reload until the next good one.
mistake='retention_by_room = { "/#inbox:{sub}" = "7d" }'
echo "$mistake" >> node1.toml
kill -HUP "$(cat node1.pid)"
eventually practice_matches 1 problems 'any(.problems[]; .name == "FileRefused")'
sed -i '/^retention_by_room/d' node1.toml
kill -HUP "$(cat node1.pid)"
eventually practice_matches 1 problems 'all(.problems[]; .name != "FileRefused")'

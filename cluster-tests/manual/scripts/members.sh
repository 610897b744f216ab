# Hidden set-up and assertions for docs/guides/members.md.

### changing-a-node-s
for n in 1 3; do practice_status $n '.nodes[] | select(.id == 2) | .up and .address == "127.0.0.1:5012"'; done
practice_publish 1 after
practice_history 2 "before after"

# Hidden set-up and assertions for docs/guides/backup.md.

### restore
practice_publish 1 restored
for n in 1 2 3; do practice_history $n "before restored"; done
practice_status 1 ".cluster_id != $original"
restored=$(practice_api 1 status | jq .cluster_id)

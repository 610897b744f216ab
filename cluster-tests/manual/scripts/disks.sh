# Hidden set-up and assertions for docs/guides/disks.md.

### retain-events
export ROOMCAST_RETENTION_MIN=20m # the assertions read old events, however slow the machine is

### before-the-loss
sed -i 's/30m/20m/' node?.toml
practice_publish 2 first

### replacing-a-node
practice_status 1 '[.nodes[] | [.id, .votes]] == [[1, true], [2, true], [4, true]]'
practice_publish 1 second
practice_history 3 "first second"

### when-a-majority-is-lost
practice_publish 1 third
for n in 1 2 3; do practice_history $n "first second third"; done

### backup
practice_publish 2 discarded
original=$(practice_api 1 status | jq .cluster_id)

### restore
practice_publish 1 restored
for n in 1 2 3; do practice_history $n "first second third restored"; done
practice_status 1 ".cluster_id != $original"
restored=$(practice_api 1 status | jq .cluster_id)

### copies-of-disks
practice_publish 1 uncopied

### starting-from-a-copy
practice_history 2 "first second third restored uncopied"

### putting-all-copies-back
practice_history 3 "first second third restored"
practice_status 1 ".cluster_id == $restored"

### moving-data-directories
practice_publish 2 moved
practice_history 2 "first second third restored moved"

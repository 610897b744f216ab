# Hidden set-up and assertions for docs/guides/lost-disks.md.

### start
practice_status 1 '[.nodes[] | [.id, .votes]] == [[1, true], [2, true], [4, true]]'
practice_publish 1 second
practice_history 3 "first second"

# Hidden set-up and assertions for docs/guides/upgrading.md.

### rolling-restart
for n in 1 2 3; do practice_history $n before; done

### upgrading
roomcast backup verify before-upgrade.backup
for n in 1 2 3; do practice_history $n before; done

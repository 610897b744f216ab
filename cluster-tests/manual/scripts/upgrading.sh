# Hidden set-up and assertions for docs/guides/upgrading.md.

### set-up
export ROOMCAST_RETENTION_MIN=30m # the assertions read old events, however slow the machine is

### rolling-restart
for n in 1 2 3; do practice_history $n before; done

### upgrading
mkdir old new
ln -s "${RELEASED_BIN:?must name the binary of the last release}" old/roomcast
ln -s "$(command -v roomcast)" new/roomcast

### old-cluster
for n in 1 2 3; do practice_status $n '.version == "0.3.0"'; done
practice_publish 1 old

### upgrading-2
practice_publish 1 new
for n in 1 2 3; do
  practice_history $n "old new"
  eventually roomcast snapshot --api 127.0.0.1:400$n --token-file tokens # the old version must read these snapshots
done

### rolling-back
practice_publish 1 back
for n in 1 2 3; do
  practice_status $n '.version == "0.3.0"'
  practice_history $n "old new back"
done

### finishing-an-upgrade
is_raised() {
  local levels
  levels=$(curl -sf -H "authorization: Bearer $(cat tokens)" 127.0.0.1:4003/metrics | awk '/^roomcast_feature_level/ {print $2}')
  [ "$(sort -u <<< "$levels")" = 10 ]
}
eventually is_raised
stop 3
fails timeout 60 old/roomcast serve --config node3.toml 2> rejected.log
grep -E 'needs feature level 10|snapshot has format version' rejected.log
start 3; ready 3
practice_history 3 "old new back"

### when-a-rollback-is
for n in 1 2 3; do kill -9 "$(cat node$n.pid)"; wait "$(cat node$n.pid)" || true; done
rm -r data1 data2
old/roomcast restore --config node1.toml --from before-upgrade.backup
new/roomcast restore --config node2.toml --from before-upgrade.backup

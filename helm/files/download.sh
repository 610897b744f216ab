# Downloads the backup $NAME from $REMOTE to $FOLDER, unless the node in $DATA has data. The restore then checks where that came from.
set -eu
if [ -e "$DATA/node.json" ]; then
  echo "the disk has data; no download is needed"
  exit 0
fi
names=$(rclone lsf --files-only "$REMOTE")
if ! echo "$names" | grep -qxF "$NAME"; then
  printf 'restore.backup: %s is not in backup.s3.path, which has these files:\n%s\n' "$NAME" "$names" >&2
  exit 1
fi
rclone copyto "$REMOTE/$NAME" "$FOLDER/$NAME"

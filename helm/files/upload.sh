# Uploads the backup in $FOLDER to $REMOTE, and keeps the newest $KEEP backups of its cluster there.
set -eu
cd "$FOLDER"
set -- roomcast-*.backup
name=$1
rclone copyto "$name" "$REMOTE/$name"
if ! rclone check --download --one-way --include "/$name" . "$REMOTE"; then
  # An unverified object must not count as one of the backups to keep.
  rclone deletefile "$REMOTE/$name"
  echo "the upload of $name could not be verified; the older backups are unchanged" >&2
  exit 1
fi
echo "uploaded and verified $name"

# A name has the time, and then the cluster's ID. The new backup stays even if a clock was wrong.
cluster=${name##*-}
names=$(rclone lsf --files-only "$REMOTE")
for old in $(echo "$names" | grep -x "roomcast-[0-9]\{8\}T[0-9]\{6\}Z-${cluster%.backup}\.backup" |
  grep -vxF "$name" | sort -r | tail -n "+$KEEP"); do
  rclone deletefile "$REMOTE/$old"
  echo "deleted $old"
done

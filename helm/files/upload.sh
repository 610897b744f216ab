# Uploads the backup in $FOLDER to $REMOTE, and keeps the newest $KEEP backups of its cluster there.
set -eu
cd "$FOLDER"
set -- roomcast-*.backup
name=$1

# Deletes all but the newest $1 other backups of this cluster. A name has the time, and then the cluster's ID.
prune() {
  cluster=${name##*-}
  names=$(rclone lsf --files-only "$REMOTE")
  for old in $(echo "$names" | grep -x "roomcast-[0-9]\{8\}T[0-9]\{6\}Z-${cluster%.backup}\.backup" |
    grep -vxF "$name" | sort -r | tail -n "+$(($1 + 1))"); do
    rclone deletefile "$REMOTE/$old"
    echo "deleted $old"
  done
}

if ! rclone copyto "$name" "$REMOTE/$name"; then
  # The bucket may be full. At least two backups stay, because a killed pod may not have verified the newest.
  echo "the upload failed; deleting the backups beyond backup.keep before a second attempt" >&2
  prune "$((KEEP > 2 ? KEEP : 2))"
  rclone copyto "$name" "$REMOTE/$name"
fi
if ! rclone check --download --one-way --include "/$name" . "$REMOTE"; then
  # An unverified object must not count as one of the backups to keep.
  rclone deletefile "$REMOTE/$name"
  echo "the upload of $name could not be verified, so it displaces no older backup" >&2
  exit 1
fi
echo "uploaded and verified $name"
# The new backup stays even if a clock was wrong.
prune "$((KEEP - 1))"

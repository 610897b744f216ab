# Functions for the hidden test blocks of a page.

# eventually COMMAND...: repeats the command until it succeeds, for at most two minutes.
eventually() {
  local deadline=$((SECONDS + 120))
  until "$@"; do
    if ((SECONDS > deadline)); then
      echo "never succeeded: $*" >&2
      return 1
    fi
    sleep 0.2
  done
}

# await_text TEXT [FILE]: waits until the file contains the text. The default is the output of the last `sh` block.
await_text() {
  eventually grep -qsF -- "$1" "${2:-$OUTPUT}"
}

# await_ready PORT...: waits until the nodes with these client ports are ready.
await_ready() {
  local port
  for port; do eventually curl -sf -o /dev/null "127.0.0.1:$port/readyz"; done
}

# typecheck FILE...: checks TypeScript files as a strict browser project would.
typecheck() {
  "$REPOSITORY/cluster-tests/manual/node_modules/.bin/tsc" --noEmit --strict --skipLibCheck --types react \
    --target es2022 --module preserve --jsx react-jsx "$@"
}

# fails COMMAND...: succeeds if the command fails. `set -e` ignores a command that starts with `!`.
fails() {
  if "$@"; then
    echo "expected to fail: $*" >&2
    return 1
  fi
}

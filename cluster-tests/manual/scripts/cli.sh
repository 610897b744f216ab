# Hidden set-up and assertions for docs/reference/cli.md.

### shell-completion
COMP_WORDS=(roomcast transfer-leader --gr) COMP_CWORD=2
_roomcast roomcast --gr transfer-leader
test "${COMPREPLY[*]}" = --group

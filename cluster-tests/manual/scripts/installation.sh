# Hidden set-up and assertions for docs/start/installation.md.

### release-archive
test "$(command -v roomcast)" = ~/.local/bin/roomcast
~/.local/bin/roomcast-bench --version

### check-the-installation
test -d roomcast-data
curl -sf http://127.0.0.1:3000/ > page.html
grep -q '<title>' page.html

### shell-completions
bash -c 'source ~/.local/share/bash-completion/completions/roomcast && complete -p roomcast'
cmp ~/.zfunc/_roomcast "$release/completions/_roomcast"
cmp ~/.config/fish/completions/roomcast.fish "$release/completions/roomcast.fish"

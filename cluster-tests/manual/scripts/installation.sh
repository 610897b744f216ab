# Hidden set-up and assertions for docs/start/installation.md.

### shell-completions
bash -c 'source ~/.local/share/bash-completion/completions/roomcast && complete -p roomcast'
cmp ~/.zfunc/_roomcast "$release/completions/_roomcast"
cmp ~/.config/fish/completions/roomcast.fish "$release/completions/roomcast.fish"

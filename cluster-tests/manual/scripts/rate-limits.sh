# Hidden set-up and assertions for docs/guides/rate-limits.md.

### start
roomcast serve --help > help
tail -n +2 limits.toml | tr -d '"' | while read -r key _ value _; do
  grep -E "default: $value, .*file: engine.$key]" help
done

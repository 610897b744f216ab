# Hidden set-up and assertions for docs/reference/configuration.md.

### paths
mkdir conf
echo "ops all $(openssl rand -hex 32)" > conf/tokens
printf 'api_token_file = "tokens"\npolicy_file = "missing.toml"\n' > conf/node.toml
fails roomcast serve --config conf/node.toml 2> errors
grep -F '`conf/missing.toml` cannot be read' errors
fails grep api_token_file errors

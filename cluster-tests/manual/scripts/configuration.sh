# Hidden set-up and assertions for docs/reference/configuration.md.

### paths
mkdir conf
echo "ops all $(openssl rand -hex 32)" > conf/tokens
printf 'api_token_file = "tokens"\njwt_key_file = "missing.pem"\n' > conf/cluster.toml
fails roomcast apply --check conf/cluster.toml 2> errors
grep -F '`conf/missing.pem` cannot be read' errors
fails grep api_token_file errors

# Hidden set-up and assertions for client-sdk/README.md.

### start
roomcast dev > dev.log 2>&1 &
await_ready 3001 3002 3003 3000
"$RUST_EXAMPLES/lobby" > lobby.log &
await_text 'chat [String("hello")]' lobby.log

### typed-handlers
"$RUST_EXAMPLES/orders" > orders.log &
orders=$!
await_text '"joined"' orders.position
kill -9 "$orders"
wait "$orders" || true
echo '{"item":"tea","count":2}' | roomcast client --to orders --event placed --json
"$RUST_EXAMPLES/orders" > orders.log &
await_text '2 x tea' orders.log

### tls-and-tokens
ec="-newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc"
openssl req -x509 $ec -subj /CN=authority -keyout authority.key -out authority.pem
openssl req -x509 $ec -subj /CN=node -CA authority.pem -CAkey authority.key -keyout tls.key -out tls.crt \
  -addext basicConstraints=CA:FALSE -addext subjectAltName=DNS:localhost
openssl rand -hex 32 > secret
printf 'jwt_secret_file = "secret"\njwt_audience = "rooms"\n["/"]\nlobby = "join"\n' > cluster.toml
roomcast token --secret-file secret --aud rooms --sub ada > token
roomcast token --secret-file secret --aud rooms --sub ada --claim-json 'room_grant={"room":"dm-7"}' > dm-7.token
roomcast serve --node-id 1 --data-dir data --initial-cluster 1=127.0.0.1:5000 --client-addr 127.0.0.1:3443 \
  --client-tls-cert-file tls.crt --client-tls-key-file tls.key --document cluster.toml --create 2> node.log &
eventually curl -sf --cacert authority.pem https://localhost:3443/readyz
"$RUST_EXAMPLES/tokens"
roomcast client lobby --url https://localhost:3443 --ca-file authority.pem --client-token-file token --transport polling < /dev/null

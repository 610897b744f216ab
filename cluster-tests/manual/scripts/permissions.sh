# Hidden set-up and assertions for docs/guides/permissions.md.

### start
cat > client.mjs <<'END'
import { io } from "socket.io-client";

const getToken = async () => process.env.TOKEN;
const socket = io("http://127.0.0.1:3000", { auth: (cb) => getToken().then((token) => cb({ token })) });
socket.on("connect_error", (error) => console.log("cannot connect:", error.data?.code ?? error.message));

for (const room of ["lobby", "team:red", "team:green"]) {
  const reply = await socket.emitWithAck("join", room);
  console.log(`${room}: ${reply.ok ? "joined" : reply.error.code}`);
}
socket.close();
END
npm install socket.io-client
await_ready 3000
test "$(node client.mjs | xargs)" = "lobby: joined team:red: joined team:green: forbidden"
TOKEN= node client.mjs > guest
test "$(xargs < guest)" = "lobby: joined team:red: forbidden team:green: forbidden"
TOKEN=nonsense node client.mjs > rejected || true
grep -q token_invalid rejected

### restricting-a-namespace
ADA=$(roomcast token --secret-file jwt-secret --aud rooms.acme.example --sub ada --claim org=acme)
decides() { roomcast policy check --token "$ADA" --document customers.toml --action connect --namespace "$1" | grep -F "$2"; }
decides /org-acme allowed
decides /org-globex 'the claim `org` must be "globex"'
decides /org-acme/admin 'the claim `role` must be "admin"'
decides /acme-help allowed

### expiry-and-renewal
cat >> retry.mjs <<'END'
import assert from "node:assert/strict";
import { io } from "socket.io-client";

let calls = 0;
async function getToken() {
  if (++calls === 1) throw new Error("the login service is down");
  return process.env.TOKEN;
}
const socket = io("http://127.0.0.1:3000", { auth });
assert.ok((await socket.emitWithAck("history", "user:u42", {})).ok);
assert.ok(calls >= 2);

// Renewal on the open connection.
assert.equal((await socket.emitWithAck("token", "nonsense")).error.code, "token_invalid");
assert.equal((await socket.emitWithAck("join", "team:red")).error.code, "forbidden");
assert.deepEqual(await socket.emitWithAck("token", process.env.RENEWED), { ok: true });
assert.ok((await socket.emitWithAck("join", "team:red")).ok);
socket.close();
END
TOKEN=$(roomcast token --secret-file jwt-secret --aud rooms.acme.example --sub u42)
RENEWED=$(roomcast token --secret-file jwt-secret --aud rooms.acme.example --sub u42 --claim teams=red,) node retry.mjs

### identity-providers
ec="-newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc"
openssl req -x509 $ec -subj "/CN=private CA" -keyout ca.key -out ca.crt
openssl req -x509 $ec -subj /CN=provider -CA ca.crt -CAkey ca.key -keyout tls.key -out tls.crt \
  -addext basicConstraints=CA:FALSE -addext subjectAltName=IP:127.0.0.1
cat > provider.mjs <<'END'
// An identity provider whose certificate is from a private CA.
import { readFileSync, writeFileSync } from "node:fs";
import { createServer } from "node:https";
import { SignJWT, exportJWK, generateKeyPair } from "jose";

const issuer = "https://127.0.0.1:3010/";
const { publicKey, privateKey } = await generateKeyPair("ES256");
for (const [file, iss] of [["exact", issuer], ["no-slash", issuer.slice(0, -1)], ["public", "https://login.acme.example/"]]) {
  const token = new SignJWT({ iss, user_id: 42, aud: "rooms.acme.example" });
  writeFileSync(file, await token.setProtectedHeader({ alg: "ES256" }).setIssuedAt().setExpirationTime("1h").sign(privateKey));
}
const keys = [await exportJWK(publicKey)];
createServer({ cert: readFileSync("tls.crt"), key: readFileSync("tls.key") }, (request, response) => {
  response.end(JSON.stringify(request.url.endsWith("/certs") ? { keys } : { issuer, jwks_uri: `${issuer}certs` }));
}).listen(3010, "127.0.0.1", () => console.log("listening"));
END
node provider.mjs > provider.log 2>&1 & provider_pid=$!
await_text listening provider.log
printf '["/"]\n"user:{user_id}" = "join publish"\n' > policy.toml
openssl rand -hex 32 > jwt-secret
sed 's|login.acme.example|127.0.0.1:3010|' provider.toml > local.toml
sed -i 's|keycloak.internal|127.0.0.1:3010|' jwks.toml
node_pid=
restart() {
  if [ "$node_pid" ]; then kill "$node_pid"; wait "$node_pid"; fi
  cat claim.toml "$@" - policy.toml <<< 'jwt_secret_file = "jwt-secret"' > cluster.toml
  roomcast serve --config "${local:-/dev/null}" --node-id 1 --data-dir data --initial-cluster 1=127.0.0.1:5000 \
    --document cluster.toml --create 2> node.log & node_pid=$!
  await_ready 3000
}
connect() { roomcast check --url http://127.0.0.1:3000 --room user:42 --client-token-file "$1"; }

restart local.toml
eventually grep -q "cannot fetch the keys of a token provider.*not from a trusted CA" node.log
roomcast status > status || true
grep -q "has no keys of the token provider" status
roomcast token --secret-file jwt-secret --identity-claim user_id --sub 42 --aud rooms.acme.example > own
connect own
roomcast policy check --document policy.toml --identity-claim user_id --token "$(cat exact)" > checked
grep -qx 42 checked

SSL_CERT_FILE=ca.crt restart local.toml
connect exact
fails connect no-slash 2> rejected
grep -q "remove the trailing slash" rejected

local=ca.toml restart provider.toml jwks.toml
connect public
kill "$provider_pid"
local=ca.toml restart provider.toml jwks.toml
connect public

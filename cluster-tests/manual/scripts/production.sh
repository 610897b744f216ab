# Hidden set-up and assertions for docs/guides/production.md.

### machines
source "$REPOSITORY/cluster-tests/manual/machines.sh"
start_network
for n in 5 11 12 13; do start_machine 10.0.0.$n; done
for n in 11 12 13; do ssh 10.0.0.$n systemctl set-environment ROOMCAST_LOG=info,roomcast_engine=debug; done

# The public name, and a certificate for it from a CA that the workstation trusts.
printf '127.0.0.1 localhost\n10.0.0.5 rooms.acme.example\n' > "$MACHINES/hosts"
roomcast() { with_hosts roomcast "$@"; }
curl() { with_hosts curl "$@"; }
node() { with_hosts node "$@"; }
certificate() { openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc "$@"; }
certificate -subj "/CN=public CA" -keyout public-ca.key -out public-ca.crt
certificate -subj /CN=rooms -CA public-ca.crt -CAkey public-ca.key -keyout public.key -out public.crt \
  -addext basicConstraints=CA:FALSE -addext subjectAltName=DNS:rooms.acme.example
cat public.crt public.key > public.pem
export SSL_CERT_FILE=$PWD/public-ca.crt CURL_CA_BUNDLE=$PWD/public-ca.crt NODE_EXTRA_CA_CERTS=$PWD/public-ca.crt

# unit N PROPERTY: prints a property of the node's unit on the machine 10.0.0.N.
unit() { ssh "10.0.0.$1" systemctl show --value --property "$2" roomcast; }
is_ready() { test "$(unit "$1" ActiveState)" = active; }

### before-the-cluster
# Empty nodes run, say why they are not ready, and create no cluster. Installing again does not wait for them.
roomcast apply --check
ssh 10.0.0.11 sudo ./roomcast install < node.toml | grep 'not ready'
for n in 11 12 13; do
  test "$(unit $n SubState)" = start
  unit $n StatusText | grep 'not ready'
done

test -z "$(ssh 10.0.0.11 systemd-analyze verify /etc/systemd/system/roomcast.service 2>&1)"
test "$(ssh 10.0.0.11 ps -o user= -C roomcast)" = roomcast
test "$(ssh 10.0.0.11 stat -c %U:%G:%a /etc/roomcast/node.toml /var/lib/roomcast | xargs)" = "root:roomcast:640 roomcast:roomcast:700"
git init -q && git add . && test "$(git ls-files | xargs)" = ".gitignore ca.pem cluster.toml haproxy.cfg"

### tutorial-files
PYTHONPATH=$REPOSITORY/cluster-tests/manual python3 - <<'END'
from pathlib import Path
from page import ROOT, parts

for step in parts(ROOT / "docs/start/tutorial.md")[0]:
    if step.kind == "file" and not step.argument.endswith(".toml"):
        Path(step.argument).parent.mkdir(exist_ok=True)
        Path(step.argument).write_text(step.text)
END
cp ../../node_modules/{socket.io-client/dist/socket.io,@roomcast/client/dist/roomcast}.min.js public/

### chat
eventually curl -sf -o /dev/null http://127.0.0.1:3015/
chat http://127.0.0.1:3015

# A token reaches only its customer's namespace, and not that of the checks.
roomcast token --sub ada --claim org=acme > token
roomcast check --client-token-file token --room chat:test
roomcast check --client-token-file token --room chat:test --namespace /org-acme
for namespace in /org-globex /roomcast-check; do
  fails roomcast check --client-token-file token --namespace $namespace 2> rejected
  grep 'does not admit this client' rejected
done
roomcast token --sub ada --aud other > token
fails roomcast check --client-token-file token 2> rejected
grep audience rejected

### ports
shows ada "$acme, (server): Welcome"
shows grace "$globex"

# HAProxy passes the application's operations, over HTTP and gRPC, and nothing else.
api=https://rooms.acme.example:4443 token="authorization: Bearer $(cat secrets/app-token)"
code() { curl -s -o /dev/null -w '%{http_code}' "$@"; }
for version in --http1.1 --http2; do test "$(code $version -H "$token" "$api/v1/rooms?namespace=/org-acme")" = 200; done
test "$(code "$api/v1/rooms?namespace=/org-acme")" = 401
test "$(code -H "$token" --json '{"namespace":"/org-acme","rooms":["none"],"leave":"a"}' $api/v1/sockets-leave)" = 200
for path in / /console /metrics /v1/status /v1/backup /roomcast.v1.Api/Status; do test "$(code -H "$token" $api$path)" = 403; done
test "$(code https://rooms.acme.example/metrics)" = 404
printf '\0\0\0\0\0' | curl -sS --http2 -D headers -o /dev/null --data-binary @- -H "$token" -H 'content-type: application/grpc' \
  -H 'te: trailers' $api/roomcast.v1.Api/Revocations
grep '^grpc-status: 0' headers

# The nodes see the client's address, not that of HAProxy or the one that the client claims.
ip address add 10.0.0.99/24 dev private
curl -sSf --interface 10.0.0.99 -H 'x-forwarded-for: 192.0.2.1' "https://rooms.acme.example/socket.io/?EIO=4&transport=polling"
eventually grep -q 'session opened.*remote=10.0.0.99:' "$MACHINES"/*/log/roomcast.log

# Strict verifiers accept the derived certificates, and no port speaks plain HTTP.
roomcast ca | cmp - ca.pem
for port in 3000 4000; do
  openssl s_client -connect 10.0.0.12:$port -CAfile ca.pem -verify_ip 10.0.0.12 -purpose sslserver -x509_strict -verify_return_error < /dev/null
  fails curl -sf http://10.0.0.12:$port/readyz
done
python3 - <<'END'
import ssl
from urllib.request import urlopen

context = ssl.create_default_context(cafile="ca.pem")
context.verify_flags |= ssl.VERIFY_X509_STRICT
urlopen("https://10.0.0.12:3000/readyz", context=context).close()
END
NODE_EXTRA_CA_CERTS=ca.pem node -e 'fetch("https://10.0.0.12:3000/readyz").then((response) => process.exit(response.ok ? 0 : 1))'

# Commands need no flags, here and on a node.
roomcast status
ssh 10.0.0.12 sudo roomcast status
fails ssh 10.0.0.12 'cd /; setpriv --reuid 65534 --regid 65534 --clear-groups roomcast status' 2> rejected
grep 'with sudo' rejected
fails roomcast drain 2> rejected
grep 'flag --api is missing' rejected

### handshakes
# HAProxy accepts connections at the rate for this machine's cores. It closes these at once, because they speak no TLS.
python3 - "$(ssh 10.0.0.5 nproc)" <<'END'
import socket, sys, time

rate, started = 100 * int(sys.argv[1]), time.monotonic()
for _ in range(4 * rate):
    with socket.create_connection(("10.0.0.5", 443), 30) as connection:
        connection.shutdown(socket.SHUT_WR)
        connection.recv(1)
assert time.monotonic() - started > 2, "HAProxy does not limit its handshakes"
END

### gateway
eventually is_ready 14
roomcast status --api 10.0.0.14:4000 > status
grep 10.0.0.14:5000 status
roomcast check --url https://10.0.0.14:3000

### rotation
# A check through HAProxy loses no event during the whole rotation.
old=$(grep ^secret node.toml | cut -d '"' -f 2) new=$(openssl rand -hex 32)
unshare --mount sh -c 'mount --bind "$0" /etc/hosts && exec roomcast check --url https://rooms.acme.example --for 10m' \
  "$MACHINES/hosts" > rotation.log 2>&1 &
check_pid=$!
install_secrets() {
  sed -i "s/^secret .*/secret = [$1]/" node.toml
  for n in 11 12 13 14; do ssh 10.0.0.$n sudo ./roomcast install < node.toml | grep 'is ready$'; done
}
install_ca() {
  roomcast ca > ca.pem
  scp ca.pem 10.0.0.5:
  ssh 10.0.0.5 'install -m 600 ca.pem /etc/haproxy/ && systemctl reload haproxy'
}
install_secrets "'$old', '$new'"
install_ca
install_secrets "'$new', '$old'"
curl -sf --cacert ca.pem https://10.0.0.11:4000/metrics > metrics
grep '^roomcast_peer_secret_uses_total{position="2"} [1-9]' metrics
roomcast apply
install_secrets "'$new'"
install_ca
kill $check_pid
wait $check_pid
roomcast check --url https://rooms.acme.example

### failures
# An invalid file, or one that would abandon the data, changes nothing.
started=$(unit 11 InvocationID)
fails ssh 10.0.0.11 sudo ./roomcast install < <(cat node.toml; echo 'retention = "1h"') 2> rejected
grep 'retention (file standard input)' rejected
fails ssh 10.0.0.11 sudo ./roomcast install < <(sed s,/var/lib/roomcast,/var/lib/other, node.toml) 2> rejected
grep 'no longer use its data' rejected
test "$(unit 11 InvocationID)" = "$started"
test "$(ssh 10.0.0.11 ls /etc/roomcast)" = node.toml

# A node that exits, or that does not become ready, stops a rolling restart.
fails ssh 10.0.0.11 sudo ./roomcast install < <(cat node.toml; echo 'api_addr = "10.0.0.98:4000"') 2> rejected
grep 'has exited' rejected
fails ssh 10.0.0.11 sudo ./roomcast install --timeout 3s < <(sed "s/$new/$old/" node.toml) 2> rejected
grep 'restart no other node' rejected
ssh 10.0.0.11 sudo ./roomcast install < node.toml | grep 'is ready$'

# The commands and HAProxy do without the first machine, whose node starts again with it.
cut_power 10.0.0.11
roomcast status > status
grep '^node . of cluster' status
eventually roomcast check
eventually roomcast check --url https://rooms.acme.example
start_machine 10.0.0.11
eventually is_ready 11

# Hidden set-up and assertions for docs/guides/monitoring.md.

### two-clusters
# The practice cluster cannot be created twice, so this part takes only its shell functions.
source <(grep -E '^(start|stop|ready)\(\)' "$REPOSITORY/docs/guides/cluster.md")
status_matches() { curl -sf "127.0.0.1:400$1/v1/status" | jq -e "$2"; }
three_voters='[.nodes[] | select(.votes and .up)] | length == 3'
for n in 1 2 3; do
  cat > node$n.toml <<END
data_dir = "data$n"
client_addr = "127.0.0.1:300$n"
api_addr = "127.0.0.1:400$n"
peer_addr = "127.0.0.1:500$n"
seeds = ["127.0.0.1:5001", "127.0.0.1:5002", "127.0.0.1:5003"]
bootstrap_expect = 1
secret = ["only-for-test-clusters-on-loopback"]
groups = 1
END
  start $n
done
echo 'retention = "1h"' > cluster.toml
roomcast apply --config node1.toml --create
for n in 1 2 3; do ready $n; eventually status_matches $n "$three_voters"; done
older=$(status_matches 1 .cluster_id)
for n in 1 2 3; do stop $n; done
rm -r data1
start 1; roomcast apply --config node1.toml --create
start 2; start 3
eventually test -e data1/superseded.json
ready 2; ready 3

### one-cluster
eventually status_matches 1 ".cluster_id == $older and ($three_voters)"
test -s younger.backup

### why-an-event-did
# No ping may confirm the event during the test, because that changes the output.
roomcast dev --nodes 1 --ping-interval-ms 600000 > dev.log 2>&1 &
await_ready 3001 3000
cat > ada.mjs <<'END'
import { io } from "socket.io-client";

const socket = io("http://127.0.0.1:3000", { auth: { identity: "ada" } });
socket.on("chat", (text) => console.log(text));
await socket.emitWithAck("join", "lobby");
console.log("joined");
END
node ada.mjs > ada.log 2>&1 &
await_text joined ada.log

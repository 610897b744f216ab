# Hidden set-up and assertions for docs/guides/networking.md.

### tls
practice_publish 1 plain

### client-port-and-api
export CURL_CA_BUNDLE=$PWD/ca.crt PRACTICE_SCHEME=https
for n in 1 2 3; do
  fails curl -sf 127.0.0.1:300$n/healthz
  fails curl -sf 127.0.0.1:400$n/metrics
  practice_history $n plain
done

### peer-port
for n in 1 2 3; do
  fails grep -e "$old" node$n.toml
  fails grep -e "$old" -e "$new" node$n.log
  fails curl -s -o /dev/null --http2-prior-knowledge http://127.0.0.1:500$n/
done
practice_publish 1 rotated
practice_history 3 "plain rotated"

//! What each key refuses, and what it says.

/// Flag, text, what was wrong => how what would be right begins.
pub(super) const REFUSALS: &str = "\
node-id | 0 | `0` is out of bounds => 1 to
node-id | one | `one` is no whole number => 1 to
data-dir |  | is empty => a directory
data-dir | Cargo.toml/x | `Cargo.toml` is no directory =>
disk-reserve-bytes | much | `much` is no size =>
snapshot-every-entries | 10 | `10` is out of bounds => 100 to
transfer-bytes-per-second | 100KiB | `100KiB` is out of bounds => 1MiB to
client-addr | 3001 | `3001` is no address to listen on => IP:PORT
api-addr | a.example:1 | `a.example:1` is no address to listen on =>
peer-addr | 127.0.0.1:99999 | `127.0.0.1:99999` is no address to listen on =>
peer-round-trip | 2s | `2s` is out of bounds => 1ms to 500ms
initial-cluster | 127.0.0.1:5001 | has `127.0.0.1:5001` without an id =>
initial-cluster | 1=a:1,1=b:1 | names node 1 twice => ID=HOST:PORT
initial-cluster | 1=a:1,2=a:1 | names the address a:1 twice =>
initial-cluster | 1=a | `a` is no address to connect to =>
initial-cluster | 1=a:0 | `a:0` is no address to connect to =>
initial-cluster | , | is empty => ID=HOST:PORT
initial-cluster | 2=a:1 | does not name this node, 1 => add 1=HOST:PORT
role | king | `king` is no role => all, core
seeds | a | `a` is no address to connect to =>
bootstrap-expect | 3 | says how many of the seeds found a cluster, and there are none => seeds
advertise-peer | a b:1 | `a b:1` is no address to connect to =>
zone | two words | `two words` is no zone => 1 to 63 letters
groups | 257 | `257` is out of bounds => 1 to 256
mode | test | `test` is no mode => production or development
policy-file | src | `src` cannot be read: Is a directory (os error 21) => a file with a line
policy-file | /dev/null | `/dev/null` has no namespace, so it would reject every client => a file with
page-dir | nowhere | `nowhere` is no directory => an existing
page-dir | src | is only for development => leave it out
retention | 10 | `10` is no duration => a whole number and ms
retention | 0s | `0ms` is out of bounds => 1s to 365d
retention-min | 366d | `366d` is out of bounds => 1s to 365d
retention-by-namespace | /a | has `/a` without a time => NAME=TIME or NAME=TIME/MIN
retention-bytes | 1 | `1B` is out of bounds => 1KiB to 1024GiB
retention-count | -1 | `-1` is no whole number => 1 to 100000000
resume-window | 31d | `31d` is out of bounds => 1s to 30d
key-window |  | is empty => a whole number and ms
keys-max | 0 | `0` is out of bounds => 1 to 10000000
event-bytes-max | 5MB | `5MB` is out of bounds => 1KiB to 4MB
event-bytes-max | 1 m | `1 m` is no size => a whole number
rooms-per-socket-max | 0 | `0` is out of bounds => 1 to 100000
room-name-bytes-max | 21 | `21` is out of bounds => 22 to 1024
namespaces-max | 0 | `0` is out of bounds => 1 to 1000000
subscriber-window | 0s | `0ms` is out of bounds => 1s to 365d
subscriber-events | 0 | `0` is out of bounds => 1 to 100000000
subscriber-bytes | 1 | `1B` is out of bounds => 1KiB to 1024GiB
subscribers-max | 0 | `0` is out of bounds => 1 to 100000
sessions-per-identity-max | 1001 | `1001` is out of bounds => 0 to 1000
sessions-per-identity-policy | newest | `newest` is no policy => oldest-out or refuse
lifecycle-records | 1000001 | `1000001` is out of bounds => 0 to 1000000
lease | 61s | `61s` is out of bounds => 1s to 1m
parser | bson | `bson` is no parser => json or msgpack
ping-interval-ms | 25s | `25s` is no whole number => 100 to 600000
ping-timeout-ms | 0 | `0` is out of bounds => 100 to 600000
max-payload | 1 | `1B` is out of bounds => 1KiB to 16MiB
outbox-bytes-max | 1 | `1B` is out of bounds => 16KiB to 1GiB
outbox-frames-max | 1 | `1` is out of bounds => 16 to 1000000
sessions-max | 0 | `0` is out of bounds => 1 to 10000000
connect-timeout | 0s | `0ms` is out of bounds => 1s to 10m
path | socket.io | `socket.io` is no path => a path that begins
path | /a?b | `/a?b` is no path => a path that begins
path-slash | maybe | `maybe` is no rule => required or optional
cors-origins | a.example | `a.example` is no origin => off, *, or origins
cors-origins | https://a.example,https://b.example/ | `https://b.example/` is no origin => off
cors-max-age | 2d | `2d` is out of bounds => 0ms to 1d
cookie | a b | `a b` is no name of a cookie => a name of letters
client-bundle-dir | nowhere | `nowhere` is no directory => the directory `dist` of
client-bundle-dir | src | `src` has no socket.io.js => the directory `dist` of
http-compression | on | `on` is no size => off, or a size
http-compression | 2GiB | `2GiB` is no size => off, or a size
offsets | some | `some` is no choice => known or all
http-idle-timeout | 0s | `0ms` is out of bounds => 1s to 1d
backend-policies | /chat | has `/chat` without a policy => NAMESPACE=POLICY
backend-policies | chat=wait | has `chat`, which begins with no slash => NAMESPACE=POLICY
backend-policies | /chat=drop | has `drop`, which is no policy => NAMESPACE=POLICY
backend-policies | /a=wait,/a=refuse | names `/a` twice => NAMESPACE=POLICY
backend-wait | 1h | `1h` is out of bounds => 0ms to 5m
backend-call-timeout | 0s | `0ms` is out of bounds => 1s to 10m
api-open | status,peers | has `peers`, which is no choice => none, or some of
api-open | none | leaves something closed that no token opens => give api-token-file
api-token-file | src | `src` cannot be read: Is a directory (os error 21) => a file with one
jwt-issuers | acme.eu.auth0.com | has `acme.eu.auth0.com`, which is no URL of a provider => URL
jwt-issuers | http://a.example | has `http://a.example` without TLS => URL
jwt-issuers | https://a.example | needs jwt-audience, or other applications' tokens are good => the
jwt-audience | rooms | is given, but nothing that verifies tokens => jwt-issuers, or jwt-secret
jwt-secret-file | nowhere | `nowhere` cannot be read: No such file or directory (os error 2) => a
jwt-key-file | src | `src` cannot be read: Is a directory (os error 21) => a file with public keys
jwt-cookie | a b | `a b` is no name of a cookie => a name of letters
jwt-recheck | 2d | `2d` is no time => off, or a time
client-tls-cert-file | src | `src` cannot be read: Is a directory (os error 21) => a PEM file: the
client-tls-cert-file | Cargo.toml | `Cargo.toml` has no certificate => a PEM file: the certificate
client-tls-key-file | Cargo.toml | `Cargo.toml` has no private key, or an encrypted one => a PEM
api-tls-cert-file | Cargo.toml | `Cargo.toml` has no certificate => a PEM file: the certificate
api-tls-key-file | Cargo.toml | `Cargo.toml` has no private key, or an encrypted one => a PEM
peer-tls-cert-file | Cargo.toml | `Cargo.toml` has no certificate => a PEM file: the certificate
peer-tls-key-file | Cargo.toml | `Cargo.toml` has no private key, or an encrypted one => a PEM
peer-tls-ca-file | Cargo.toml | `Cargo.toml` has no certificate => a PEM file with the certificate
peer-tls | off | `off` is no rule => required or optional
peer-tls | optional | is without certificates => peer-tls-cert-file, peer-tls-key-file and
trusted-proxies | balancer | has `balancer`, which is no network => addresses and networks
trusted-proxies | 10.0.0.0/33 | has `10.0.0.0/33`, which is no network => addresses
webhooks | /orders | has `/orders` without a URL => NAMESPACE=URL
webhooks | /a=ftp://b | has `ftp://b`, which is no URL of HTTP => NAMESPACE=URL
webhook-secret-file | src | `src` cannot be read: Is a directory (os error 21) => whsec_ and
webhook-timeout | 0s | `0ms` is out of bounds => 100ms to 1m
webhook-deadline | 2m | `2m` is out of bounds => 100ms to 1m
counted-addresses | none | `none` is no choice => public or all
sessions-per-address | 0 | `0` is out of bounds => off, or 1 to
handshakes-per-address | 0 | `0` is out of bounds => off, or 1 to
connects-per-connection | many | `many` is no whole number => off, or 1 to
events-per-connection | 0 | `0` is out of bounds => off, or 1 to
bytes-per-connection | 1 | `1B` is out of bounds => off, or 1KiB to
publishes-per-identity | -1 | `-1` is no whole number => off, or 1 to
publishes-per-namespace | 0 | `0` is out of bounds => off, or 1 to
rooms-per-namespace | 0 | `0` is out of bounds => off, or 1 to
drain-pace | 0 | `0` is out of bounds => 1 to 1000000
trace-endpoint | collector | `collector` is no URL => the address of a collector
trace-one-in | 0 | `0` is out of bounds => 1 to 1000000000
admin-ui | admin | `admin` is no namespace for it => a name with a slash
drain-timeout | 2h | `2h` is out of bounds => 1s to 1h";

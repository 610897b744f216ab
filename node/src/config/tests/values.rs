//! Valid and invalid values for every key.

/// Each line is `flag | value | problem => start of the expected value`.
pub(super) const INVALID_VALUES: &str = "\
node-id | 0 | `0` is out of range => 1 to
node-id | one | `one` is not a valid integer => 1 to
data-dir |  | is empty => a directory
data-dir | Cargo.toml/x | `Cargo.toml` is not a directory =>
memory-limit | 100MiB | `100MiB` is out of range => 128MiB to
backup-max-age | 367d | `367d` is out of range => 1s to 366d
disk-reserve-bytes | much | `much` is not a valid size =>
transfer-bytes-per-second | 100KiB | `100KiB` is out of range => 1MiB to
client-addr | 3001 | `3001` is not a valid listen address => IP:PORT
api-addr | a.example:1 | `a.example:1` is not a valid listen address =>
peer-addr | 127.0.0.1:99999 | `127.0.0.1:99999` is not a valid listen address =>
peer-round-trip | 2s | `2s` is out of range => 1ms to 500ms
feature-level-max | 10 | `10` is out of range => 11 to
initial-cluster | 127.0.0.1:5001 | has `127.0.0.1:5001` without a node ID =>
initial-cluster | 1=a:1,1=b:1 | lists node 1 twice => ID=HOST:PORT
initial-cluster | 1=a:1,2=a:1 | lists the address a:1 twice =>
initial-cluster | 1=a | `a` is not a valid address =>
initial-cluster | 1=a:0 | `a:0` is not a valid address =>
initial-cluster | , | is empty => ID=HOST:PORT
initial-cluster | 2=a:1 | has no entry for this node, whose ID is 1 => an entry 1=HOST:PORT
role | king | `king` is not a valid role => all, core
seeds | a | `a` is not a valid address =>
bootstrap-expect | 3 | has no effect without seeds => seeds
advertise-peer | a b:1 | `a b:1` is not a valid address =>
zone | two words | `two words` is not a valid zone => 1 to 63 letters
groups | 257 | `257` is out of range => 1 to 256
mode | test | `test` is not a valid mode => production or development
create | maybe | `maybe` is not a valid value => on or off
derived-tls | maybe | `maybe` is not a valid value => on or off
retention | 10 | `10` is not a valid duration => a number and a unit (ms
retention | 0s | `0ms` is out of range => 1s to 365d
retention-min | 366d | `366d` is out of range => off, or 1s to 365d
retention-grace | 367d | `367d` is out of range => off, or 0ms to 366d
retention-by-room | /#a | has `/#a` without a retention => NAMESPACE#ROOM=TIME
retention-by-namespace | /a | has `/a` without a duration => NAME=TIME or NAME=TIME/MIN
retention-bytes | 1 | `1B` is out of range => 1KiB to 1024GiB
retention-count | -1 | `-1` is not a valid integer => 1 to 100000000
resume-window | 31d | `31d` is out of range => 1s to 30d
key-window |  | is empty => a number and a unit (ms
keys-max | 0 | `0` is out of range => 1 to 10000000
event-bytes-max | 5MB | `5MB` is out of range => 1KiB to 4MB
event-bytes-max | 1 m | `1 m` is not a valid size => a number
rooms-per-socket-max | 0 | `0` is out of range => 1 to 100000
namespaces-max | 0 | `0` is out of range => 1 to 1000000
subscriber-window | 0s | `0ms` is out of range => 1s to 365d
subscriber-events | 0 | `0` is out of range => 1 to 100000000
subscriber-bytes | 1 | `1B` is out of range => 1KiB to 1024GiB
subscribers-max | 0 | `0` is out of range => 1 to 100000
sessions-per-identity-max | 1001 | `1001` is out of range => 0 to 1000
sessions-per-identity-policy | newest | `newest` is not a valid policy => oldest-out or refuse
lifecycle-records | 1000001 | `1000001` is out of range => 0 to 1000000
lease | 61s | `61s` is out of range => 1s to 1m
parser | bson | `bson` is not a valid parser => json or msgpack
ping-interval-ms | 25s | `25s` is not a valid integer => 100 to 600000
ping-timeout-ms | 0 | `0` is out of range => 100 to 600000
sessions-max | 0 | `0` is out of range => 1 to 10000000
connect-timeout | 0s | `0ms` is out of range => 1s to 10m
path | socket.io | `socket.io` is not a valid path => a path that starts
path | /a?b | `/a?b` is not a valid path => a path that starts
cors-origins | a.example | `a.example` is not a valid origin => off, *, or origins
cors-origins | https://a.example,https://b.example/ | `https://b.example/` is not a valid origin \
    => off
cookie | a b | `a b` is not a valid cookie name => a name of letters
client-bundle-dir | nowhere | `nowhere` is not a directory => the directory `dist` of
client-bundle-dir | src | `src` does not contain socket.io.js => the directory `dist` of
websocket-compression | on | `on` is not a valid size => off, or a number
write-interval | 1s | `1s` is out of range => 0ms to 250ms
allow-eio3 | maybe | `maybe` is not a valid value => on or off
http-compression | on | `on` is not a valid size => off, or a number
http-compression | 2GiB | `2GiB` is out of range => off, or 0 to 1GiB
offsets | some | `some` is not a valid value => known or all
http-idle-timeout | 0s | `0ms` is out of range => 1s to 1d
backends | /chat | has `/chat` without an owner => a table of namespaces
backends | /chat= | has `/chat` without an owner => a table of namespaces
backends | chat=a | has `chat`, which does not start with a slash => a table of namespaces
backends | /a=a,/a=b | lists `/a` twice => a table of namespaces
backends | /a=shop | has the owner `shop`, so no backend could serve its namespace => the name of
backend-call-timeout | 0s | `0ms` is out of range => 1s to 10m
api-open | metrics,peers | has `peers`, which is not a valid value => none, or a list of
api-token-file | src | `src` cannot be read: Is a directory (os error 21) => a readable file
api-token-file | Cargo.toml | `Cargo.toml` needs 3 words in line 1, but has 1 => a file whose lines
jwt-issuers | acme.eu.auth0.com | has `acme.eu.auth0.com`, which is not a valid issuer URL => URL
jwt-issuers | http://a.example | has `http://a.example`, which does not use HTTPS => URL
jwt-issuers | http://a.example | has `http://a.example`, which does not use HTTPS => URLs
jwt-jwks-urls | a=https://b.example | has `a`, which is not in jwt_issuers => the URL of the key set
jwt-identity-claim | aud | `aud` is not a claim that identifies a user => the name of one claim
outgoing-ca-file | src | `src` cannot be read: Is a directory (os error 21) => a PEM file
jwt-audience | rooms | is set, but token verification is not configured => jwt_issuers, or \
    jwt_secret
jwt-secret-file | nowhere | `nowhere` cannot be read: No such file or directory (os error 2) => a
jwt-key-file | src | `src` cannot be read: Is a directory (os error 21) => a readable file
jwt-cookie | a b | `a b` is not a valid cookie name => a name of letters
jwt-lifetime-max | 366d | `366d` is out of range => 1s to 365d
jwt-identity-prefixes | a=b | has `a`, which is not in jwt_issuers => ISSUER=PREFIX
client-tls-cert-file | src | `src` cannot be read: Is a directory (os error 21) => a PEM file \
    with the certificate,
client-tls-cert-file | Cargo.toml | `Cargo.toml` has no certificate => a PEM file with the \
    certificate,
client-tls-key-file | Cargo.toml | `Cargo.toml` has no private key => a PEM
api-tls-cert-file | Cargo.toml | `Cargo.toml` has no certificate => a PEM file with the certificate,
api-tls-key-file | Cargo.toml | `Cargo.toml` has no private key => a PEM
secret | hunter2 | has only 7 characters in entry 1 => at least 32 random characters
forwarded-header | via | `via` is not a valid value => x-forwarded-for, forwarded, none or auto
trusted-proxies | balancer | has `balancer`, which is not an IP address or range => IP addresses \
    or CIDR
trusted-proxies | 10.0.0.0/33 | has `10.0.0.0/33`, which is not an IP address or range => IP \
    addresses
webhooks | /orders | has `/orders` without a URL => NAMESPACE=URL
webhooks | /a=ftp://b | has `ftp://b`, which is not an HTTP or HTTPS URL => NAMESPACE=URL
webhook-secret-file | src | `src` cannot be read: Is a directory (os error 21) => a readable file
webhook-secret-file | Cargo.toml | `Cargo.toml` has an invalid secret in line 1 => whsec_ and
webhook-deadline | 2m | `2m` is out of range => 100ms to 1m
counted-addresses | none | `none` is not a valid value => public or all
sessions-per-address | 0 | `0` is out of range => off, or 1 to
handshakes-per-address | 0 | `0` is out of range => off, or 1 to
events-per-connection | 0 | `0` is out of range => off, or 1 to
bytes-per-connection | 1 | `1B` is out of range => off, or 1KiB to
publishes-per-identity | -1 | `-1` is not a valid integer => off, or 1 to
publishes-per-namespace | 0 | `0` is out of range => off, or 1 to
rooms-per-namespace | 0 | `0` is out of range => off, or 1 to
drain-pace | 0 | `0` is out of range => 1 to 1000000
admin-ui | admin | `admin` is not a valid namespace => a name that starts with a slash
drain-timeout | 2h | `2h` is out of range => 1s to 1h";

/// Each line is a flag and a value other than its default. A key whose default starts with a number
/// needs no line. `@` stands for a folder with files.
pub(super) const VALID_VALUES: &str = "\
node-id 2
data-dir @/data
client-addr 127.0.0.1:1
api-addr 127.0.0.1:2
peer-addr 127.0.0.1:3
feature-level-max 11
initial-cluster 1=a.example:1,2=b.example:1
role core
advertise-peer c.example:1
zone west
memory-limit 1GiB
backup-max-age 26h
mode development
api-token-file @/tokens
jwt-issuers https://a.example
jwt-jwks-urls https://a.example/keys
jwt-identity-claim user
jwt-identity-prefixes https://a.example=a:
jwt-audience rooms
jwt-secret-file @/secret
jwt-key-file testdata/jwt/set.json
jwt-cookie token
api-open none
client-tls-cert-file @/certificate
client-tls-key-file @/private
api-tls-cert-file @/certificate
api-tls-key-file @/private
secret 0123456789abcdef0123456789abcdef
trusted-proxies 10.0.0.0/8
forwarded-header none
seeds a.example:1,b.example:1
bootstrap-expect 1
document cluster.toml
create on
derived-tls on
webhooks /a=https://a.example
webhook-secret-file @/secret
backends /b=ops
outgoing-ca-file @/authority
admin-ui /admin
retention-min 3m
retention-by-namespace /a=1h
retention-by-room /#a=last:1
sessions-per-identity-policy refuse
parser msgpack
path /rooms
cors-origins *
cookie io
client-bundle-dir @
websocket-compression 3KiB
write-interval 20ms
allow-eio3 on
offsets all
counted-addresses all
sessions-per-address 1
handshakes-per-address 2
events-per-connection 4
bytes-per-connection 5KiB
publishes-per-identity 6
publishes-per-namespace 7
rooms-per-namespace 8";

#[test]
fn socket_io_2_requires_the_json_parser() {
    let message = super::only_error(&[("allow-eio3", "on"), ("parser", "msgpack")], &[], "");
    assert!(message.contains("requires the JSON parser"), "{message}");
}

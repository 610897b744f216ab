//! Tests that only `roomcast apply` changes the document, and that a change is in effect on every
//! node when the command returns.
//!
//! - `access`: keys, API tokens, the policy and the owners of namespaces.
//! - `bootstrap`: empty disks and restored clusters.
//! - `faults`: competing commands, and nodes that are down or frozen.
//! - `grace`: a shorter retention time, and its grace period.
//! - `limits`: limits that evict events.
//! - `local`: the settings that stay with a node.
//! - `secrets`: rotations, a wrong or lost secret, and encryption.
//! - `watch`: `apply --watch`.

mod access;
mod bootstrap;
mod faults;
mod grace;
mod limits;
mod local;
mod secrets;
mod watch;

use std::time::Duration;

use roomcast_cluster_tests::cluster::{ApplyOutcome, Cluster, ClusterSpec, Document};
use roomcast_cluster_tests::http::{self, Answer};
use roomcast_cluster_tests::jwt::{self, AUDIENCE};
use roomcast_cluster_tests::process::roomcast_binary;
use roomcast_cluster_tests::session::Session;
use roomcast_platform::tls::ClusterSecret;
use roomcast_testkit::wait::{ensure, eventually};
use roomcast_testkit::wire::{Frame, Wire, WireError, prefix};
use serde_json::{Value, json};
use tokio::process::Command;

/// The deadline of every wait.
const LIMIT: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(50);
const POLICY: &str = "['/']\nlobby = 'join publish history'";
const API_TOKEN: &str = "app-0123456789abcdef";
const NEW_API_TOKEN: &str = "new-fedcba9876543210";
/// Replaces [`jwt::SECRET`].
const NEW_KEY: &str = "the next secret of the tests, of thirty-two bytes or more";

/// Members in production mode, with a policy, a key for client tokens and an API token.
fn spec(members: usize) -> ClusterSpec {
    let spec = ClusterSpec::new(members).production().flag("--groups", "2");
    let tokens = format!("app all {API_TOKEN}\n");
    (spec.client_tokens().policy(POLICY)).file("api_token_file", &tokens)
}

async fn start(spec: &ClusterSpec) -> Cluster {
    Cluster::start(spec).await.unwrap()
}

/// The cluster's first document, with another value of a key.
fn with(cluster: &Cluster, key: &str, value: &str) -> Document {
    cluster.document.clone().setting(key, value)
}

/// The cluster's first document, with other keys for client tokens.
fn with_keys(cluster: &Cluster, keys: &[&str]) -> Document {
    let document = cluster.document.clone();
    document.file("jwt_secret_file", &keys.join("\n"))
}

/// Runs `roomcast apply`, checks its exit code, and returns its output.
async fn apply_exits(cluster: &Cluster, document: &Document, flags: &[&str], code: i32) -> String {
    let outcome: ApplyOutcome = cluster.try_apply(document, flags).await.unwrap();
    assert_eq!(outcome.code, Some(code), "{flags:?}: {}", outcome.text);
    outcome.text
}

/// Runs a command that has only the cluster's secret and a node's address. Returns its output.
async fn operate(cluster: &Cluster, node: usize, args: &[&str]) -> String {
    let mut command = Command::new(roomcast_binary().unwrap());
    let api = cluster.addrs[node].api.to_string();
    command.args(args).args(["--api", &api]);
    command.env("ROOMCAST_SECRET", &cluster.secret);
    let output = command.kill_on_drop(true).output().await.unwrap();
    assert!(output.status.success(), "{args:?}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

#[track_caller]
fn assert_has(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "{part:?} is missing from:\n{text}");
    }
}

/// The CONNECT payload of a user whose token is signed with `key`.
fn login(key: &str) -> Value {
    let (iat, exp) = (jwt::yesterday(), jwt::tomorrow());
    let claims = json!({ "sub": "ada", "aud": AUDIENCE, "iat": iat, "exp": exp });
    json!({ "token": jwt::sign_with(key, &claims) })
}

async fn lobby_member(cluster: &Cluster, node: usize) -> Session {
    let session = Session::open(cluster.addrs[node].client, "", &login(jwt::SECRET)).await;
    let mut session = session.unwrap();
    session.join("lobby").await.unwrap();
    session
}

/// A node's response to a client.
#[derive(Debug, PartialEq, Eq)]
enum Admission {
    Admitted,
    /// A `connect_error`, after which a client gives up.
    Rejected,
    /// The client tries again, perhaps at another node.
    Deferred,
}

async fn admission(cluster: &Cluster, node: usize, namespace: &str, auth: &Value) -> Admission {
    let mut wire = match Wire::connect(cluster.addrs[node].client, "").await {
        Err(WireError::Status { status: 503, .. }) => return Admission::Deferred,
        wire => wire.unwrap(),
    };
    let connect = format!("40{}{auth}", prefix(namespace));
    wire.try_send(connect).await;
    match wire.frame(LIMIT).await.unwrap() {
        Frame::Text(text) if text.starts_with("40") => Admission::Admitted,
        Frame::Text(text) if text.starts_with("44") => Admission::Rejected,
        Frame::Closed { .. } => Admission::Deferred,
        other => panic!("{other:?} is no response to a connect"),
    }
}

/// A node's response to a client whose token is signed with `key`.
async fn key_at(cluster: &Cluster, node: usize, key: &str) -> Admission {
    admission(cluster, node, "/", &login(key)).await
}

/// Reads the history of the lobby with an API token.
async fn read_lobby(cluster: &Cluster, node: usize, token: &str) -> Answer {
    let (path, bearer) = (
        "/v1/history?room=lobby&limit=500",
        format!("Bearer {token}"),
    );
    let response = http::get_with_header(cluster.api(node), path, ("authorization", &bearer));
    response.await.unwrap()
}

/// Publishes `count` events to the lobby.
async fn fill_lobby(cluster: &Cluster, node: usize, count: usize) {
    let mut session = lobby_member(cluster, node).await;
    for number in 0..count {
        let args = [json!(format!("event {number} of the lobby"))];
        session.publish(json!("lobby"), "e", &args).await.unwrap();
    }
}

/// Waits until each running node has `count` events in the lobby, and reports a loss if it `had`
/// more.
async fn wait_lobby(cluster: &Cluster, count: usize, had: usize) {
    for node in cluster.running() {
        eventually(LIMIT, POLL, || async {
            let body = read_lobby(cluster, node, API_TOKEN).await.body;
            let page: Value = serde_json::from_str(&body).unwrap();
            let found = page["events"].as_array().map(Vec::len);
            let holds = found == Some(count) && page["complete"] == (count == had);
            ensure(holds, format!("index {node} has {found:?}: {body:.300}"))
        })
        .await;
    }
}

/// Waits until a metric has a value on each of these nodes.
async fn wait_value(cluster: &Cluster, nodes: &[usize], metric: (&str, &[&str]), value: f64) {
    for &node in nodes {
        eventually(LIMIT, POLL, || async {
            let text = cluster.metrics(node).await;
            let found = http::metric(&text, metric.0, metric.1);
            let error = format!("{metric:?} at index {node} is {found}, not {value}");
            ensure(!text.is_empty() && found == value, error)
        })
        .await;
    }
}

/// A node's status, which the operator's token can read without a document.
async fn status(cluster: &Cluster, node: usize) -> Value {
    let secret: ClusterSecret = cluster.secret.parse().unwrap();
    let bearer = format!("Bearer {}", secret.operator_token());
    let header = ("authorization", bearer.as_str());
    let response = http::get_with_header(cluster.api(node), "/v1/status", header).await;
    serde_json::from_str(&response.unwrap().body).unwrap()
}

/// The version of each running node. The metric would lag, because it is sampled.
async fn versions(cluster: &Cluster) -> Vec<u64> {
    let mut versions = Vec::new();
    for node in cluster.running() {
        let status = status(cluster, node).await;
        versions.push(status["document"]["version"].as_u64().unwrap());
    }
    versions
}

/// Waits until the metric of each running node has this version, and checks that it still has it.
async fn wait_version(cluster: &Cluster, version: u32) {
    let (nodes, metric) = (cluster.running(), ("roomcast_document_version", &[][..]));
    wait_value(cluster, &nodes, metric, version.into()).await;
    let expected = vec![u64::from(version); nodes.len()];
    assert_eq!(versions(cluster).await, expected);
}

/// Waits until `/readyz` responds with 503 and a reason that contains a text.
pub(crate) async fn wait_unready(cluster: &Cluster, node: usize, text: &str) {
    eventually(LIMIT, POLL, || async {
        let response = http::get(cluster.addrs[node].client, "/readyz").await;
        let holds = matches!(&response, Ok(it) if it.status == 503 && it.body.contains(text));
        ensure(holds, format!("index {node}, for {text:?}: {response:?}"))
    })
    .await;
}

/// Checks that a node makes a valid client and a valid API token retry.
async fn assert_admits_nobody(cluster: &Cluster, node: usize) {
    let client = key_at(cluster, node, jwt::SECRET).await;
    assert_eq!(client, Admission::Deferred, "index {node}");
    let response = read_lobby(cluster, node, API_TOKEN).await;
    assert_eq!(response.status, 503, "index {node}: {response:?}");
    assert_has(&response.body, &["unavailable"]);
}

//! Tests TLS on three nodes: unmodified clients over `wss`, certificate rotation under load, and
//! the cluster secret.

use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::time::{Duration, Instant};

use roomcast_cluster_tests::authority::Authority;
use roomcast_cluster_tests::client::Client;
use roomcast_cluster_tests::cluster::{CLUSTER_SECRET, Cluster, ClusterSpec, Role};
use roomcast_cluster_tests::external::{ExternalDriver, ExternalSpec};
use roomcast_cluster_tests::fixture::Fixture;
use roomcast_cluster_tests::process::roomcast_binary;
use roomcast_cluster_tests::publisher::PublishSpec;
use roomcast_testkit::proxy::Route;
use roomcast_testkit::wait::until;
use serde_json::json;
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::fences::post;

const SOON: Duration = Duration::from_secs(30);

/// A directory with certificates of a new authority.
fn certificates() -> (Authority, TempDir) {
    let (authority, directory) = (Authority::new().unwrap(), tempfile::tempdir().unwrap());
    authority.write(directory.path()).unwrap();
    (authority, directory)
}

fn with_certificate(spec: ClusterSpec, port: &str, directory: &Path) -> ClusterSpec {
    let file = |name: &str| directory.join(name).display().to_string();
    spec.flag(&format!("--{port}-tls-cert-file"), &file("tls.crt"))
        .flag(&format!("--{port}-tls-key-file"), &file("tls.key"))
}

/// Opens an unmodified client that trusts this authority.
async fn open(driver: &Arc<ExternalDriver>, cluster: &Cluster, node: usize, ca: &str) -> Client {
    let mut spec = ExternalSpec::new(cluster.addrs[node].client);
    spec.options.insert("ca".to_owned(), json!(ca));
    Client::External(driver.open(spec, Arc::new(|_| {})).await)
}

async fn connected(client: &Client) {
    client
        .wait_for("connected", SOON, |state| state.connected)
        .await;
}

/// Sends bytes on a new connection, and returns everything received until the connection ends.
async fn answer(address: std::net::SocketAddr, bytes: &[u8]) -> Vec<u8> {
    let mut stream = TcpStream::connect(address).await.unwrap();
    stream.write_all(bytes).await.unwrap();
    let mut answer = Vec::new();
    // Just below the node's handshake timeout of 10 s, which would also end the connection.
    let reading = timeout(Duration::from_secs(9), stream.read_to_end(&mut answer));
    // A reset counts as the end of the stream.
    reading.await.expect("it ends at once").ok();
    answer
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Node.js packages"]
async fn official_clients_and_nodes_use_tls_and_untrusted_connections_fail() {
    let (old, ports) = certificates();
    let spec = with_certificate(ClusterSpec::new(3), "client", ports.path());
    let cluster = Cluster::start(&spec).await.unwrap();
    let driver = ExternalDriver::start().unwrap();
    let mut clients = Vec::new();
    for node in 0..3 {
        let client = open(&driver, &cluster, node, &old.pem).await;
        connected(&client).await;
        client.join("lobby", SOON).await.unwrap();
        clients.push(client);
    }

    // The node sends at most a TLS alert.
    let said = answer(cluster.addrs[0].peer, b"GET /readyz HTTP/1.1\r\n\r\n").await;
    assert!(said.is_empty() || said[0] == 0x15, "{said:x?}");
    let said = answer(cluster.addrs[0].client, b"GET /readyz HTTP/1.1\r\n\r\n").await;
    assert!(said.is_empty() || said[0] == 0x15, "{said:x?}");

    // Rotate the certificate while all clients publish.
    let publishing: Vec<_> = clients.iter().cloned().map(publish_steadily).collect();
    let publishing = publishing.into_iter().map(tokio::spawn).collect::<Vec<_>>();
    let new = Authority::new().unwrap();
    new.write(ports.path()).unwrap();
    let start = Instant::now();
    let newcomer = loop {
        let client = open(&driver, &cluster, 0, &new.pem).await;
        let came = timeout(Duration::from_secs(2), connected(&client)).await;
        if came.is_ok() {
            break client;
        }
        client.close().await;
        assert!(start.elapsed() < SOON, "the new certificate is not shown");
    };
    newcomer.join("lobby", SOON).await.unwrap();
    let distrustful = open(&driver, &cluster, 0, &old.pem).await;
    distrustful
        .wait_for("refused", SOON, |state| !state.connect_errors.is_empty())
        .await;
    for publisher in publishing {
        publisher.await.unwrap();
    }
    for client in &clients {
        let state = client.state();
        assert_eq!(
            (state.connects, state.disconnects.len()),
            (1, 0),
            "{state:?}"
        );
    }
    let failed = (
        "roomcast_tls_handshakes_failed_total",
        &["port=\"client\""][..],
    );
    cluster
        .wait_metric(failed, |sums| sums[0] >= 1.0)
        .await
        .unwrap();
    let remaining = (
        "roomcast_certificate_remaining_seconds",
        &["port=\"client\""][..],
    );
    cluster
        .wait_metric(remaining, |sums| sums.iter().all(|left| *left > 1e6))
        .await
        .unwrap();
}

async fn publish_steadily(client: Client) {
    let start = Instant::now();
    while start.elapsed() < Duration::from_secs(8) {
        let arguments = vec![json!("lobby"), json!("line"), json!("x".repeat(500))];
        client.ask("publish", arguments, SOON).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn operators_reach_a_port_with_tls() {
    let (_, directory) = certificates();
    let spec = with_certificate(ClusterSpec::new(1), "api", directory.path());
    let cluster = Cluster::start(&spec).await.unwrap();
    let port = cluster.addrs[0].api.port();
    let status = |api: String, more: &[&str]| {
        let mut command = Command::new(roomcast_binary().unwrap());
        let output = command.args(["status", "--api", &api]).args(more).output();
        let output = output.unwrap();
        let text = |bytes: Vec<u8>| String::from_utf8(bytes).unwrap();
        (
            output.status.success(),
            text(output.stdout) + &text(output.stderr),
        )
    };
    let ca = directory.path().join("ca.crt").display().to_string();
    let (done, said) = status(format!("https://localhost:{port}"), &["--ca-file", &ca]);
    assert!(done && said.contains("node 1 of cluster "), "{said}");
    let (done, said) = status(format!("https://127.0.0.1:{port}/"), &["--ca-file", &ca]);
    assert!(done, "{said}");
    let (done, said) = status(format!("https://localhost:{port}"), &[]);
    assert!(!done && said.contains("invalid peer certificate"), "{said}");
    let (done, said) = status(format!("localhost:{port}"), &[]);
    assert!(!done, "{said}");
}

pub(crate) const NEW_SECRET: &str = "the-other-secret-of-these-tests-only";

/// Stops a node gracefully, and starts it with these secrets.
pub(crate) async fn restart_with(
    cluster: &mut Cluster,
    spec: &ClusterSpec,
    node: usize,
    secret: &str,
) {
    cluster.nodes[node].terminate().unwrap();
    let status = cluster.nodes[node].wait_exit(SOON).await.unwrap();
    assert!(status.is_some(), "a drained node ends");
    let spec = spec.clone().secret(node, secret);
    let role = Role::of(&spec, node);
    cluster.start_as(node, &spec, &role).unwrap();
}

/// Waits for a line with all of these texts, which the node logs in its run number `run`.
async fn wait_logged(cluster: &Cluster, node: usize, run: usize, texts: &[&str]) {
    let is_logged = || {
        let log = cluster.nodes[node].output();
        let of_run = log.split("node starting").nth(run).unwrap_or_default();
        let has_all = |line: &str| texts.iter().all(|text| line.contains(text));
        of_run.lines().any(has_all)
    };
    until(&format!("node {node} logs {texts:?}"), is_logged).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Node.js packages"]
async fn three_rolling_restarts_rotate_the_secret_and_lose_nothing() {
    let spec = ClusterSpec::new(3).gateways(1);
    let mut fixture = Fixture::open(&spec).await.unwrap();
    fixture.cluster.wait_all_ready().await.unwrap();
    fixture.subscribe_everywhere(&["lobby"]).await.unwrap();
    for subscriber in &fixture.subscribers {
        subscriber.proxy.route(Route::RoundRobin);
    }
    fixture.publish_everywhere(&PublishSpec::new("lobby"));
    let (old, new) = (CLUSTER_SECRET, NEW_SECRET);
    for secrets in [&[old, new][..], &[new, old], &[new]] {
        if secrets == [new] {
            new.clone_into(&mut fixture.cluster.secret);
            fixture.cluster.apply_again().await.unwrap();
        }
        for node in 0..4 {
            restart_with(&mut fixture.cluster, &spec, node, &secrets.join(",")).await;
            fixture.cluster.wait_ready(node).await.unwrap();
            fixture.wait_acked(10, SOON).await;
        }
    }
    for node in &fixture.cluster.nodes {
        let log = node.output();
        assert!(!log.contains("another secret"), "{log}");
        assert!(!log.contains(old) && !log.contains(new), "{log}");
    }
    restart_with(&mut fixture.cluster, &spec, 3, old).await;
    wait_logged(&fixture.cluster, 3, 5, &["another secret"]).await;
    restart_with(&mut fixture.cluster, &spec, 3, new).await;
    fixture.cluster.wait_ready(3).await.unwrap();
    fixture.finish("a rotation of the secret").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Node.js packages"]
async fn a_member_or_gateway_with_a_wrong_secret_is_rejected_with_the_reason_and_damages_nothing() {
    let spec = ClusterSpec::new(3).gateways(1);
    let mut fixture = Fixture::open(&spec).await.unwrap();
    fixture.cluster.wait_all_ready().await.unwrap();
    fixture.subscribe_everywhere(&["lobby"]).await.unwrap();
    for subscriber in &fixture.subscribers {
        subscriber.proxy.route(Route::RoundRobin);
    }
    fixture.publish_everywhere(&PublishSpec::new("lobby"));
    // The gateway accepts the members, but they do not accept it.
    let wrong = [
        (3, format!("{NEW_SECRET},{CLUSTER_SECRET}")),
        (2, NEW_SECRET.to_owned()),
    ];
    for (node, secret) in wrong {
        restart_with(&mut fixture.cluster, &spec, node, &secret).await;
        wait_logged(&fixture.cluster, node, 2, &["another secret"]).await;
        wait_logged(&fixture.cluster, 0, 1, &["rejected", "another secret"]).await;
        let event = json!({ "rooms": ["other"], "event": "e" });
        let (status, response) = post(fixture.cluster.addrs[node], "/v1/publish", event).await;
        assert!(status >= 500, "a wrong secret works: {response}");
        fixture.wait_acked(30, SOON).await;
        restart_with(&mut fixture.cluster, &spec, node, CLUSTER_SECRET).await;
        fixture.cluster.wait_ready(node).await.unwrap();
    }
    fixture.finish("a wrong secret").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_single_node_needs_no_secret_and_then_accepts_no_other_node() {
    let spec = ClusterSpec::new(1).gateways(1).secret(0, "");
    let mut cluster = Cluster::prepare(&spec).unwrap();
    for node in 0..2 {
        let role = Role::of(&spec, node);
        cluster.start_as(node, &spec, &role).unwrap();
    }
    cluster.wait_ready(0).await.unwrap();
    wait_logged(&cluster, 1, 1, &["another secret, or none"]).await;
    let node = json!({ "id": 2, "address": cluster.addrs[1].peer.to_string() });
    let (status, response) = post(cluster.addrs[0], "/v1/add-node", node).await;
    assert_ne!(status, 200, "{response}");
    assert!(response.to_string().contains("openssl rand"), "{response}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_needs_the_secret_even_if_only_its_data_names_other_members() {
    let spec = ClusterSpec::new(2);
    let mut cluster = Cluster::start(&spec).await.unwrap();
    cluster.nodes[0].kill9().unwrap();
    let (id, members) = (1, vec![(1, 0)]);
    let alone = Role::Listed { id, members };
    cluster.start_as(0, &spec.secret(0, ""), &alone).unwrap();
    let status = cluster.nodes[0].wait_exit(SOON).await.unwrap();
    let log = cluster.nodes[0].output();
    assert!(status.is_some_and(|status| !status.success()), "{log}");
    assert!(log.contains("openssl rand -hex 32"), "{log}");
}

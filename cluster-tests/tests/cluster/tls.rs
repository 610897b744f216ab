//! Tests TLS on three nodes: unmodified clients over `wss`, mutual authentication of nodes,
//! untrusted peers, certificate rotation under load, and the migration of a running cluster to TLS.

use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::time::{Duration, Instant};

use roomcast_cluster_tests::authority::Authority;
use roomcast_cluster_tests::client::Client;
use roomcast_cluster_tests::cluster::{Cluster, ClusterSpec};
use roomcast_cluster_tests::external::{ExternalDriver, ExternalSpec};
use roomcast_cluster_tests::fixture::Fixture;
use roomcast_cluster_tests::process::roomcast_binary;
use roomcast_cluster_tests::publisher::PublishSpec;
use roomcast_testkit::proxy::Route;
use serde_json::json;
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::fences::post;
use crate::tokens::replace;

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
    let (_, nodes) = certificates();
    let spec = with_certificate(ClusterSpec::new(3), "client", ports.path());
    let spec = with_certificate(spec, "peer", nodes.path());
    let ca = nodes.path().join("ca.crt").display().to_string();
    let spec = spec.flag("--peer-tls-ca-file", &ca);
    let cluster = Cluster::start(&spec).await.unwrap();
    let driver = ExternalDriver::start().unwrap();
    let mut clients = Vec::new();
    for node in 0..3 {
        let client = open(&driver, &cluster, node, &old.pem).await;
        connected(&client).await;
        client.join("lobby", SOON).await.unwrap();
        clients.push(client);
    }

    let preface = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";
    let said = answer(cluster.addrs[0].peer, preface).await;
    // The node sends at most a TLS alert.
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
        &["port=\"peer\""][..],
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

/// One configuration file per node, which the node reads at its next start.
struct Files(TempDir);

impl Files {
    fn path(&self, node: usize) -> PathBuf {
        self.0.path().join(format!("node-{node}.toml"))
    }

    fn write(&self, node: usize, certificates: &Path, rule: Option<&str>) {
        let mut text = String::new();
        if let Some(rule) = rule {
            for (key, file) in [("cert", "tls.crt"), ("key", "tls.key"), ("ca", "ca.crt")] {
                let path = certificates.join(file);
                writeln!(text, "peer_tls_{key}_file = {path:?}").unwrap();
            }
            writeln!(text, "peer_tls = {rule:?}").unwrap();
        }
        std::fs::write(self.path(node), text).unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Node.js packages"]
async fn a_running_cluster_changes_to_tls_and_loses_nothing() {
    let (_, certificates) = certificates();
    let files = Files(tempfile::tempdir().unwrap());
    let mut spec = ClusterSpec::new(3);
    for node in 0..3 {
        files.write(node, certificates.path(), None);
        spec = spec.node_flag(node, "--config", files.path(node).to_str().unwrap());
    }
    let mut fixture = Fixture::open(&spec).await.unwrap();
    fixture.subscribe_everywhere(&["lobby"]).await.unwrap();
    for subscriber in &fixture.subscribers {
        subscriber.proxy.route(Route::RoundRobin);
    }
    fixture.publish_everywhere(&PublishSpec::new("lobby"));
    fixture.wait_acked(30, SOON).await;
    for rule in ["optional", "required"] {
        for node in 0..3 {
            files.write(node, certificates.path(), Some(rule));
            fixture.cluster.nodes[node].terminate().unwrap();
            let status = fixture.cluster.nodes[node].wait_exit(SOON).await.unwrap();
            assert!(status.expect("a drained node ends").success());
            fixture.cluster.restart(node).await.unwrap();
            fixture.wait_acked(30, SOON).await;
        }
    }
    let said = answer(fixture.cluster.addrs[1].peer, b"PRI * HTTP/2.0\r\n\r\n").await;
    assert!(said.is_empty() || said[0] == 0x15, "{said:x?}");
    fixture.finish("a change to TLS").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Node.js packages"]
async fn a_change_of_the_peer_ca_loses_nothing_and_expels_a_node_with_the_old_certificate() {
    /// The gateway that keeps its certificate. The three members and the other gateway precede it.
    const STALE: usize = 4;
    let ((old, stale), (new, next)) = (certificates(), certificates());
    let (current, files) = (
        tempfile::tempdir().unwrap(),
        Files(tempfile::tempdir().unwrap()),
    );
    old.write(current.path()).unwrap();
    let both = [&*old.pem, &new.pem].concat();
    std::fs::write(stale.path().join("ca.crt"), &both).unwrap();
    let mut spec = ClusterSpec::new(3).gateways(2);
    for node in 0..=STALE {
        let directory = if node == STALE { &stale } else { &current };
        files.write(node, directory.path(), Some("required"));
        spec = spec.node_flag(node, "--config", files.path(node).to_str().unwrap());
    }
    let mut fixture = Fixture::open(&spec).await.unwrap();
    fixture.cluster.wait_all_ready().await.unwrap();
    for node in 0..STALE {
        fixture
            .subscribe(fixture.official(), node, &["lobby"])
            .await
            .unwrap();
    }
    fixture.publish_everywhere(&PublishSpec::new("lobby"));

    // A file is replaced atomically, and half a pair is rejected, so each step is one reload.
    let read = |name| {
        (
            name,
            std::fs::read_to_string(next.path().join(name)).unwrap(),
        )
    };
    let steps = [
        vec![("ca.crt", both)],
        vec![read("tls.key"), read("tls.crt")],
        vec![read("ca.crt")],
    ];
    for (step, count) in steps.into_iter().zip(1_u8..) {
        for (name, text) in step {
            replace(&current.path().join(name), &text);
        }
        let reloads = ("roomcast_file_reloads_total", &["\"ok\""][..]);
        let have_reloaded = |sums: &[f64]| sums[..STALE].iter().all(|sum| *sum >= count.into());
        fixture
            .cluster
            .wait_metric(reloads, have_reloaded)
            .await
            .unwrap();
        fixture.wait_acked(30, SOON).await;
    }

    let event = json!({ "rooms": ["other"], "event": "e" });
    let (status, response) = post(fixture.cluster.addrs[STALE], "/v1/publish", event).await;
    assert!(status >= 500, "the old certificate still works: {response}");
    fixture.wait_acked(30, SOON).await;
    fixture.finish("a change of the peer CA").await;
}

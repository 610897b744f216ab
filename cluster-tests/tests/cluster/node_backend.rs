//! Tests Node.js Socket.IO applications on three nodes. Runs the package's own tests, which
//! redeploy and kill their processes, and a test in which a node dies.

use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use roomcast_cluster_tests::cluster::{Cluster, ClusterSpec};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::process::Command;
use tokio::time::{sleep, timeout};

/// The deadline of each test file.
const LIMIT: Duration = Duration::from_secs(180);

/// A cluster whose clients wait for an application.
async fn cluster() -> Cluster {
    let spec = ClusterSpec::new(3).flag("--backend-policies", "/*=wait");
    Cluster::start(&spec).await.unwrap()
}

/// Runs a file of the package's tests on this cluster.
fn node(cluster: &Cluster, flags: &[&str], file: &str) -> Command {
    let package = Path::new(env!("CARGO_MANIFEST_DIR")).join("../client-sdk/node-backend");
    assert!(
        package.join("dist/ready").exists(),
        "the package is not built: `make interop`"
    );
    let apis: Vec<_> = cluster.apis().iter().map(ToString::to_string).collect();
    let clients = cluster.clients();
    let clients: Vec<_> = clients
        .iter()
        .map(|addr| format!("http://{addr}"))
        .collect();
    let mut node = Command::new("node");
    node.args(flags)
        .arg(Path::new("test").join(file))
        .current_dir(package)
        .env("ROOMCAST_NODES", apis.join(","))
        .env("ROOMCAST_CLIENTS", clients.join(","))
        .stdin(Stdio::null())
        .kill_on_drop(true);
    node
}

async fn pass(file: &str) {
    let cluster = cluster().await;
    let running = node(&cluster, &["--test", "--test-reporter=spec"], file).output();
    let said = timeout(LIMIT, running).await.unwrap().unwrap();
    let text = String::from_utf8_lossy(&said.stdout);
    assert!(said.status.success(), "{text}");
}

#[tokio::test]
async fn an_application_works_as_on_one_server() {
    pass("application.test.mjs").await;
}

#[tokio::test]
async fn processes_are_deployed_anew_and_killed_and_nothing_is_lost() {
    pass("restarts.test.mjs").await;
}

#[tokio::test]
async fn servers_that_keep_their_sockets_share_one_order_and_their_sessions() {
    pass("cluster.test.mjs").await;
}

#[tokio::test]
async fn guards_hold_and_no_client_gets_what_belongs_to_another() {
    pass("security.test.mjs").await;
}

#[tokio::test]
async fn an_emitter_publishes_once_and_in_order() {
    pass("emitter.test.mjs").await;
}

#[tokio::test]
async fn the_examples_run() {
    pass("examples.test.mjs").await;
}

#[tokio::test]
async fn the_application_survives_a_killed_node() {
    let mut cluster = cluster().await;
    let mut running = node(&cluster, &[], "dying_node.test.mjs")
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(running.stdout.take().unwrap()).lines();
    let mut said = String::new();
    while let Some(line) = timeout(LIMIT, lines.next_line()).await.unwrap().unwrap() {
        said += &format!("{line}\n");
        if line == "kill it" {
            cluster.nodes[0].kill9().unwrap();
            sleep(Duration::from_secs(1)).await;
            cluster.restart(0).await.unwrap();
            let mut stdin = running.stdin.take().unwrap();
            stdin.write_all(b"it is back\n").await.unwrap();
        }
    }
    assert!(running.wait().await.unwrap().success(), "{said}");
}

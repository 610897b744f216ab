//! Tests Node.js Socket.IO applications on three nodes. Runs the package's own tests, which
//! redeploy and kill their processes, and a test in which a node dies.

use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use roomcast_cluster_tests::cluster::{Cluster, ClusterSpec};
use roomcast_cluster_tests::prerequisite::installed;
use roomcast_cluster_tests::process::roomcast_binary;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::process::Command;
use tokio::time::{sleep, timeout};

/// The deadline of each test file.
const LIMIT: Duration = Duration::from_secs(400);

/// A cluster whose clients wait for an application.
fn spec() -> ClusterSpec {
    ClusterSpec::new(3).setting("backends", "/*=app")
}

/// Prepares to run a file of the package's tests. Without a cluster, the file starts its own nodes.
fn node(cluster: Option<&Cluster>, file: &str) -> Command {
    let package = Path::new(env!("CARGO_MANIFEST_DIR")).join("../client-sdk/node-backend");
    installed("client-sdk/node-backend/dist/ready").unwrap();
    let mut node = Command::new("node");
    node.arg(Path::new("test").join(file))
        .current_dir(package)
        .env("ROOMCAST_BIN", roomcast_binary().unwrap())
        .stdin(Stdio::null())
        .kill_on_drop(true);
    if let Some(cluster) = cluster {
        let apis: Vec<_> = cluster.apis().iter().map(ToString::to_string).collect();
        let clients = cluster.clients().into_iter();
        let clients: Vec<_> = clients.map(|addr| format!("http://{addr}")).collect();
        node.env("ROOMCAST_NODES", apis.join(","))
            .env("ROOMCAST_CLIENTS", clients.join(","));
    }
    node
}

async fn succeed(node: &mut Command) {
    let output = timeout(LIMIT, node.output()).await.unwrap().unwrap();
    let text = [output.stdout, output.stderr].concat();
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&text)
    );
}

async fn pass_on(spec: &ClusterSpec, files: &[&str]) {
    let cluster = Cluster::start(spec).await.unwrap();
    for file in files {
        succeed(&mut node(Some(&cluster), file)).await;
    }
}

async fn pass(file: &str) {
    pass_on(&spec(), &[file]).await;
}

#[tokio::test]
#[ignore = "needs Node.js packages"]
async fn random_applications_behave_as_on_socket_io() {
    pass_on(&spec().gateways(1), &["differential.test.mjs"]).await;
}

#[tokio::test]
#[ignore = "needs Node.js packages"]
async fn random_applications_start_fail_and_stop_as_on_socket_io() {
    succeed(&mut node(None, "life_cycle.test.mjs")).await;
}

#[tokio::test]
#[ignore = "needs Node.js packages"]
async fn channels_survive_broken_streams_and_dead_nodes() {
    succeed(&mut node(None, "channels.test.mjs")).await;
}

#[tokio::test]
#[ignore = "needs Node.js packages"]
async fn queues_recover_after_outages_and_work_behind_nginx() {
    succeed(&mut node(None, "recovery.test.mjs")).await;
}

#[tokio::test]
#[ignore = "needs Node.js packages"]
async fn an_application_knows_whether_its_client_uses_tls() {
    succeed(&mut node(None, "tls.test.mjs")).await;
}

/// A Socket.IO 2 client joins `/` implicitly. The query of its CONNECT becomes `auth`. The response
/// has no payload, and an error has either its data or its message. A missing `EIO` means 3. If
/// nothing serves `/`, it is acknowledged without a socket. A stale token in a CONNECT is replaced
/// or rejected.
#[tokio::test]
#[ignore = "needs Node.js packages"]
async fn socket_io_2_clients_behave_as_on_socket_io() {
    succeed(&mut node(None, "socketio2.test.mjs")).await;
}

/// The Python client counts code points, so it always gets the binary form. The node recognizes it
/// by the fraction in its `t`.
#[tokio::test]
#[ignore = "needs Node.js packages"]
async fn python_socketio_4_works_on_every_transport() {
    succeed(&mut node(None, "socketio2_python.test.mjs")).await;
}

/// A broadcast is compressed once per encoding and window size.
#[tokio::test]
#[ignore = "needs Node.js packages"]
async fn websockets_are_compressed_on_every_path() {
    succeed(&mut node(None, "compression.test.mjs")).await;
}

#[tokio::test]
#[ignore = "needs Node.js packages"]
async fn deploys_and_crashes_lose_no_client_event() {
    pass_on(&spec(), &["deploys.test.mjs", "closing.test.mjs"]).await;
}

#[tokio::test]
#[ignore = "needs Node.js packages"]
async fn an_application_outlasts_failing_guards_and_hung_connections() {
    pass("contract.test.mjs").await;
}

#[tokio::test]
#[ignore = "needs Node.js packages"]
async fn no_limit_or_option_is_ignored_silently() {
    pass("limits.test.mjs").await;
}

#[tokio::test]
#[ignore = "needs Node.js packages"]
async fn the_adapter_keeps_program_order_and_reaches_the_other_parts() {
    pass_on(&spec(), &["adapter.test.mjs", "bridge.test.mjs"]).await;
}

#[tokio::test]
#[ignore = "needs Node.js packages"]
async fn the_adapter_survives_failures_and_a_restore() {
    succeed(&mut node(None, "adapter_faults.test.mjs")).await;
}

#[tokio::test]
#[ignore = "needs Node.js packages"]
async fn an_omitted_option_or_argument_lets_no_client_receive_or_do_more() {
    pass("omissions.test.mjs").await;
}

#[tokio::test]
#[ignore = "needs Node.js packages"]
async fn proxied_clients_reach_only_the_named_address() {
    succeed(&mut node(None, "clients.test.mjs")).await;
}

#[tokio::test]
#[ignore = "needs Node.js packages"]
async fn an_application_gets_no_client_before_it_listens() {
    pass("startup.test.mjs").await;
}

#[tokio::test]
#[ignore = "needs Node.js packages"]
async fn an_application_works_as_on_one_server() {
    pass("application.test.mjs").await;
}

#[tokio::test]
#[ignore = "needs Node.js packages"]
async fn a_join_with_a_starting_point_replays_broadcasts() {
    pass("join_after.test.mjs").await;
}

#[tokio::test]
#[ignore = "needs Node.js packages"]
async fn no_event_is_lost_when_backend_processes_are_redeployed_or_killed() {
    pass("restarts.test.mjs").await;
}

#[tokio::test]
#[ignore = "needs Node.js packages"]
async fn servers_that_keep_their_sockets_share_one_order_and_their_sessions() {
    pass("cluster.test.mjs").await;
}

#[tokio::test]
#[ignore = "needs Node.js packages"]
async fn guards_hold_and_no_client_gets_what_belongs_to_another() {
    pass("security.test.mjs").await;
}

#[tokio::test]
#[ignore = "needs Node.js packages"]
async fn an_emitter_publishes_once_and_in_order() {
    pass("emitter.test.mjs").await;
}

#[tokio::test]
#[ignore = "needs Node.js packages"]
async fn the_examples_run() {
    pass("examples.test.mjs").await;
}

#[tokio::test]
#[ignore = "needs Node.js packages"]
async fn the_application_survives_a_killed_node() {
    let mut cluster = Cluster::start(&spec()).await.unwrap();
    let mut running = node(Some(&cluster), "dying_node.test.mjs")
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

#[tokio::test]
#[ignore = "needs Node.js packages"]
async fn a_fenced_namespace_delays_no_other_namespace_of_a_server_or_an_emitter() {
    pass("fences.test.mjs").await;
}

//! The commands that the Helm chart runs in new pods, which a network policy admits late, and
//! behind the proxy of a service mesh, which accepts every connection.

use std::net::SocketAddr;
use std::path::Path;
use std::process::Stdio;

use roomcast_cluster_tests::cluster::{CLUSTER_SECRET, Cluster, ClusterSpec};
use roomcast_cluster_tests::ports::PortBlock;
use roomcast_cluster_tests::process::roomcast_binary;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream};
use tokio::process::{Child, Command};

use crate::backup_schedule::backup;

const NO_UPSTREAM: &str = "HTTP/1.1 503 X\r\ncontent-length: 11\r\n\r\nno upstream";
const CHECK: &str = "config check --cluster --mode development --data-dir /nonexistent";
const RESTORE: &str = "restore --node-id 1 --initial-cluster 1=127.0.0.1:1";

fn spawn(line: &str) -> Child {
    let mut command = Command::new(roomcast_binary().unwrap());
    command.args(line.split(' ')).kill_on_drop(true);
    command.env("ROOMCAST_SECRET", CLUSTER_SECRET);
    command.stdout(Stdio::piped()).stderr(Stdio::piped());
    command.spawn().unwrap()
}

/// Waits for a line of the command's standard error that has this text.
async fn wait_said(child: &mut Child, text: &str) {
    let mut lines = BufReader::new(child.stderr.as_mut().unwrap()).lines();
    while !lines.next_line().await.unwrap().expect(text).contains(text) {}
}

async fn assert_ends(child: Child, code: i32, expected: &str) {
    let output = child.wait_with_output().await.unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    let holds = output.status.code() == Some(code) && text.contains(expected);
    assert!(holds, "expected {code} and {expected}: {text}");
}

/// Gives `responses` to the first connections, and forwards the others.
async fn proxy(at: SocketAddr, mut responses: impl Iterator<Item = &'static str>, to: SocketAddr) {
    let listener = TcpListener::bind(at).await.unwrap();
    while let Ok((mut near, _)) = listener.accept().await {
        if let Some(response) = responses.next() {
            if near.read(&mut [0; 4096]).await.is_ok() {
                near.write_all(response.as_bytes()).await.ok();
            }
        } else {
            let mut far = TcpStream::connect(to).await.unwrap();
            tokio::spawn(async move { copy_bidirectional(&mut near, &mut far).await });
        }
    }
}

/// A proxy that has no node behind it.
async fn mesh(response: &'static str) -> SocketAddr {
    let ports = PortBlock::claim().unwrap();
    let at = ports.addr(1);
    tokio::spawn(async move { proxy(ports.addr(1), std::iter::repeat(response), at).await });
    tokio::task::yield_now().await;
    at
}

#[tokio::test]
async fn each_command_outlasts_refused_connections_and_a_proxy_without_a_node() {
    let cluster = Cluster::start(&ClusterSpec::new(1)).await.unwrap();
    let (node, ports) = (&cluster.addrs[0], PortBlock::claim().unwrap());
    let (file, folder) = (cluster.folder().join("x.backup"), cluster.new_folder());
    let (file, document) = (file.display(), cluster.document.write(&folder).unwrap());
    let apply = format!("apply {} --mode development --seeds ", document.display());
    let cases = [
        (format!("backup --to {file} --api "), node.api, "0 events"),
        (format!("backup record {file} --api "), node.api, "recorded"),
        (format!("{CHECK} --seeds "), node.peer, "state takes"),
        (
            "check --wait 60s --url http://".to_owned(),
            node.client,
            "is healthy",
        ),
        (apply, node.peer, "is in effect"),
    ];
    for (slot, (line, port, expected)) in (1..).zip(cases) {
        let late = ports.addr(slot);
        let mut child = spawn(&format!("{line}{late}"));
        wait_said(&mut child, "ing").await;
        tokio::spawn(proxy(late, ["", NO_UPSTREAM].into_iter(), port));
        assert_ends(child, 0, expected).await;
    }
}

#[tokio::test]
async fn a_check_that_reaches_no_member_passes_only_if_no_cluster_serves() {
    let cluster = Cluster::start(&ClusterSpec::new(1)).await.unwrap();
    let check = |more: &str| spawn(&format!("{CHECK} --seeds 127.0.0.1:1 {more}"));
    let given = |service| check(&format!("--wait 1s --if-serving {service}"));
    let (failed, passed) = ("was not checked", "no cluster serves");
    for (child, code, expected) in [
        (check("--wait 1s"), 1, failed),
        (given(cluster.addrs[0].client), 1, failed),
        (given(mesh("").await), 1, failed),
        (given(mesh(NO_UPSTREAM).await), 0, passed),
        (given("127.0.0.1:1".parse().unwrap()), 0, passed),
    ] {
        assert_ends(child, code, expected).await;
    }
}

#[tokio::test]
async fn a_restore_job_succeeds_only_if_its_directory_has_the_backup() {
    let cluster = Cluster::start(&ClusterSpec::new(1)).await.unwrap();
    let [file, other, new] = ["x.backup", "y.backup", "new"].map(|it| cluster.folder().join(it));
    for path in [&file, &other] {
        let words = ["--to", path.to_str().unwrap()];
        backup(&cluster, 0, &words).await.unwrap();
    }
    let job = |dir: &Path, from: &Path, service: SocketAddr| {
        let (dir, from) = (dir.display(), from.display());
        spawn(&format!(
            "{RESTORE} --data-dir {dir} --from {from} --unless-serving {service}"
        ))
    };
    let ports = PortBlock::claim().unwrap();
    let (late, serving) = (ports.addr(1), cluster.addrs[0].client);
    tokio::spawn(proxy(late, [NO_UPSTREAM; 2].into_iter(), serving));
    assert_ends(job(&new, &file, late), 1, "a cluster is running").await;
    assert_ends(job(&new, &file, mesh("").await), 1, "cannot tell").await;
    assert!(!new.exists());

    let idle = mesh(NO_UPSTREAM).await;
    let wait = format!(
        "{RESTORE} --data-dir {} --wait-unless-serving",
        new.display()
    );
    let joins = spawn(&format!("{wait} {serving}"));
    assert_ends(joins, 0, "will join").await;
    let waiting = spawn(&format!("{wait} {idle}"));
    assert_ends(job(&new, &file, idle), 0, "now holds").await;
    assert_ends(waiting, 0, "was restored").await;

    let (same, foreign) = ("was already restored", "was not restored from");
    assert_ends(job(&new, &file, serving), 0, same).await;
    assert_ends(job(&new, &other, idle), 1, foreign).await;
    assert_ends(job(&cluster.data_dir(0), &file, idle), 1, foreign).await;
    std::fs::rename(&other, &file).unwrap();
    assert_ends(job(&new, &file, idle), 1, foreign).await;
    // Newer backups may have displaced the file.
    std::fs::remove_file(&file).unwrap();
    assert_ends(job(&new, &file, idle), 0, same).await;
    assert_ends(job(&new, &other, idle), 1, foreign).await;
}

#[tokio::test]
async fn a_backup_does_not_retry_a_port_that_fails_the_tls_handshake() {
    let (api, folder) = (mesh(NO_UPSTREAM).await, tempfile::tempdir().unwrap());
    let to = folder.path().display();
    let child = spawn(&format!("backup --to {to} --wait 1h --api https://{api}"));
    assert_ends(child, 1, "cannot connect").await;
}

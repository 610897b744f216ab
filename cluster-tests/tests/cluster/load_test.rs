//! The load test `roomcast-bench` against real nodes.

use std::path::Path;
use std::process::Stdio;

use roomcast_cluster_tests::authority::Authority;
use roomcast_cluster_tests::cluster::{Cluster, ClusterSpec};
use roomcast_cluster_tests::jwt;
use roomcast_cluster_tests::process::built_beside;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::{Child, Command};

fn command(folder: &Path, arguments: &str) -> Command {
    let program = built_beside(&std::env::current_exe().unwrap(), "roomcast-bench");
    assert!(program.is_file(), "roomcast-bench is missing: `make build`");
    let mut command = Command::new(program);
    command
        .args(arguments.split(' '))
        .args(["--json", "--clients=9", "--rooms=3", "--rate=30"]);
    command.current_dir(folder).kill_on_drop(true);
    command.stdout(Stdio::piped()).stderr(Stdio::piped());
    command
}

async fn report_without_faults(child: Child) -> Value {
    let output = child.wait_with_output().await.unwrap();
    let report = serde_json::from_slice(&output.stdout);
    let report: Value = report.unwrap_or_else(|_| panic!("{output:?}"));
    for kind in ["lost", "repeated", "reordered", "unverified"] {
        assert_eq!(report["deliveries"][kind], 0, "{report}");
    }
    report
}

#[tokio::test]
async fn a_killed_node_causes_no_lost_event() {
    let mut cluster = Cluster::start(&ClusterSpec::new(3)).await.unwrap();
    let urls = Vec::from_iter(
        cluster
            .clients()
            .iter()
            .map(|addr| format!("http://{addr}")),
    );
    let arguments = format!("{} --duration=4s", urls.join(" "));
    let mut child = command(cluster.folder(), &arguments).spawn().unwrap();
    let mut lines = BufReader::new(child.stderr.take().unwrap()).lines();
    while !lines
        .next_line()
        .await
        .unwrap()
        .unwrap()
        .contains("publishes/s")
    {}
    cluster.nodes[0].kill9().unwrap();
    let report = report_without_faults(child).await;
    assert_eq!(report["publishes"]["sent"], 120, "{report}");
    assert_ne!(report["connections"]["recovered"], 0, "{report}");
}

#[tokio::test]
async fn two_generators_share_a_production_node_with_tls_tokens_and_limits() {
    let folder = tempfile::tempdir().unwrap();
    let path = |name: &str| folder.path().join(name).display().to_string();
    let token =
        |user: u32| jwt::sign(&json!({ "sub": format!("u{user}"), "exp": jwt::tomorrow() }));
    Authority::new().unwrap().write(folder.path()).unwrap();
    std::fs::write(
        path("tokens"),
        Vec::from_iter((1..=20).map(token)).join("\r\n"),
    )
    .unwrap();
    let spec = ClusterSpec::new(1)
        .production()
        .client_tokens()
        .policy("['/load']\n'bench:*' = 'join publish'")
        .flag("--client-tls-cert-file", &path("tls.crt"))
        .flag("--client-tls-key-file", &path("tls.key"))
        .flag("--path", "/live")
        .flag("--publishes-per-identity", "1");
    let cluster = Cluster::start(&spec).await.unwrap();
    let url = format!("https://localhost:{}/load", cluster.clients()[0].port());
    let bench = |more: &str| {
        command(
            folder.path(),
            &format!("{url} --path=/live --duration=1s {more}"),
        )
    };

    let many = bench("--ca-file=ca.crt --token-file=tokens --publishers=6").spawn();
    let one = bench("--publishers=6")
        .env("SSL_CERT_FILE", "ca.crt")
        .env("ROOMCAST_BENCH_TOKEN", token(0))
        .spawn();
    let many = report_without_faults(many.unwrap()).await;
    assert_eq!(many["deliveries"]["received"], 90, "{many}");
    let one = report_without_faults(one.unwrap()).await;
    assert!(
        one["publishes"]["rejected"]["rate_limited"].is_u64(),
        "{one}"
    );

    for (arguments, expected) in [
        ("--token-file=tokens", "--ca-file"),
        ("--ca-file=ca.crt", "without --token"),
        ("--ca-file=ca.crt --token=x", "token_invalid"),
        (
            "--ca-file=ca.crt --token-file=tokens --room-prefix=x",
            "forbidden",
        ),
    ] {
        let output = bench(arguments).output().await.unwrap();
        assert_eq!(output.status.code(), Some(2), "{output:?}");
        assert!(
            String::from_utf8_lossy(&output.stderr).contains(expected),
            "{output:?}"
        );
    }
}

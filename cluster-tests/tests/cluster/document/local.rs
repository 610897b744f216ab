//! Tests that a node reads its own settings only at its start, and that it says so.

use std::fs;

use roomcast_cluster_tests::cluster::Role;

use super::*;

const AWAITING: (&str, &[&str]) = ("roomcast_settings_awaiting_restart", &[]);
const ORIGIN: &str = "https://app.acme.example";

#[tokio::test]
async fn an_origin_needs_no_restart_and_the_status_names_a_setting_that_does() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("node.toml");
    fs::write(&file, "zone = 'north'\n").unwrap();
    let spec = spec(1).gateways(1);
    let mut cluster = start(&spec.node_flag(1, "--config", file.to_str().unwrap())).await;

    let handshake = async |cluster: &Cluster| {
        let (addr, path) = (
            cluster.addrs[1].client,
            "/socket.io/?EIO=4&transport=polling",
        );
        let response = http::get_with_header(addr, path, ("origin", ORIGIN)).await;
        response.unwrap().allowed_origin
    };
    let other = with(&cluster, "cors_origins", "https://other.acme.example");
    cluster.apply(&other).await.unwrap();
    assert_eq!(handshake(&cluster).await, None);
    let changed = with(&cluster, "cors_origins", ORIGIN).setting("retention", "1h");
    let output = cluster.apply(&changed).await.unwrap();
    assert_has(&output, &[ORIGIN, "retention"]);
    assert_eq!(handshake(&cluster).await.as_deref(), Some(ORIGIN));

    // The signal neither reloads the file nor ends the node.
    fs::write(&file, "zone = 'south'\n").unwrap();
    cluster.nodes[1].hang_up().unwrap();
    wait_value(&cluster, &[1], AWAITING, 1.0).await;
    for node in [0, 1] {
        eventually(LIMIT, POLL, || async {
            let status = operate(&cluster, node, &["status"]).await;
            let warning = status.split("\n\n").next().unwrap();
            let is_named = warning.contains("restart") && warning.contains("zone");
            ensure(is_named && !status.contains("south"), &status)
        })
        .await;
    }
    cluster.nodes[1].kill9().unwrap();
    cluster.restart(1).await.unwrap();
    wait_value(&cluster, &[1], AWAITING, 0.0).await;
}

#[tokio::test]
async fn a_setting_that_has_moved_stops_the_node_and_names_the_document() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("node.toml");
    fs::write(&file, "[cluster]\nretention_count = 10\n").unwrap();
    let alone = || ClusterSpec::new(1);
    for spec in [
        alone().flag("--retention-count", "10"),
        alone().env("ROOMCAST_RETENTION_COUNT", "10"),
        alone().flag("--config", file.to_str().unwrap()),
    ] {
        let mut cluster = Cluster::prepare(&spec).unwrap();
        cluster.start_as(0, &spec, &Role::of(&spec, 0)).unwrap();
        let status = cluster.nodes[0].wait_exit(LIMIT).await.unwrap();
        let error = cluster.nodes[0].output();
        assert_eq!(status.and_then(|it| it.code()), Some(2), "{error}");
        assert_has(&error, &["retention_count", "document", "roomcast apply"]);
    }
}

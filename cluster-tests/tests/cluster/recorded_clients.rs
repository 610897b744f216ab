//! Replays the recorded handshakes and first packets of client libraries (`interop/recorded/`).

use roomcast_cluster_tests::cluster::{Cluster, ClusterSpec};
use roomcast_cluster_tests::prerequisite::installed;
use tokio::process::Command;

#[tokio::test]
#[ignore = "needs Node.js packages"]
async fn every_recorded_library_resumes_as_the_manual_describes() {
    installed("cluster-tests/interop/node_modules").unwrap();
    let cluster = Cluster::start(&ClusterSpec::new(3)).await.unwrap();
    let nodes = &cluster.addrs;
    let output = Command::new("node")
        .current_dir(env!("CARGO_MANIFEST_DIR"))
        .arg("interop/recorded/replay.test.mjs")
        .args([nodes[0].api, nodes[1].client, nodes[2].client].map(|addr| addr.to_string()))
        .output()
        .await
        .unwrap();
    let printed = [output.stdout, output.stderr].concat();
    let printed = String::from_utf8_lossy(&printed);
    assert!(output.status.success(), "{printed}");
}

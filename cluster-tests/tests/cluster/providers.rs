//! Tests that nodes keep an identity provider's keys across restarts during its outage.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use roomcast_cluster_tests::cluster::{Cluster, ClusterSpec};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpListener;

const KEYS: &str = include_str!("../../../node/testdata/jwt/p521.public.json");

/// Serves the keys while `is_up` is set. Returns their URL.
async fn provider(is_up: Arc<AtomicBool>) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/keys", listener.local_addr().unwrap());
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let mut lines = BufReader::new(&mut stream).lines();
            while matches!(lines.next_line().await, Ok(Some(line)) if !line.is_empty()) {}
            if is_up.load(Ordering::Relaxed) {
                let response = format!("HTTP/1.0 200 OK\r\n\r\n{KEYS}");
                drop(stream.write_all(response.as_bytes()).await);
            }
        }
    });
    url
}

#[tokio::test]
async fn restarted_nodes_get_the_keys_from_their_peers_or_their_disks() {
    let is_up = Arc::new(AtomicBool::new(true));
    let spec = ClusterSpec::new(3)
        .gateways(1)
        .setting("jwt_issuers", "tests")
        .setting("jwt_audience", "rooms")
        .setting("jwt_jwks_urls", &provider(Arc::clone(&is_up)).await);
    let mut cluster = Cluster::start(&spec).await.unwrap();
    let all_have_keys = async |cluster: &Cluster| {
        let counted = cluster.wait_metric(("roomcast_provider_keys", &[]), |all| all == [1.0; 4]);
        counted.await.unwrap();
    };
    all_have_keys(&cluster).await;
    is_up.store(false, Ordering::Relaxed);

    // The gateway has no disk. It has the keys as soon as it is ready.
    cluster.wipe(3).unwrap();
    cluster.restart(3).await.unwrap();
    let metrics = cluster.metrics(3).await;
    assert!(metrics.contains(r#"roomcast_provider_keys{issuer="tests"} 1"#));
    assert!(metrics.contains(r#"roomcast_provider_unreachable{issuer="tests"} 1"#));

    cluster.kill_and_restart_all(Duration::ZERO).await.unwrap();
    all_have_keys(&cluster).await;
}

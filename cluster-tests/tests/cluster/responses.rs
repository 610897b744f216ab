//! Large responses to many clients stay within the pool `deliveries`.

use roomcast_cluster_tests::cluster::{Cluster, ClusterSpec};
use roomcast_cluster_tests::http;
use roomcast_cluster_tests::session::Session;
use roomcast_testkit::wire::event;
use serde_json::json;

const DELIVERIES: &[&str] = &[r#"resource="deliveries""#];
const POOL_BYTES: f64 = (9 << 20) as f64;

#[tokio::test]
async fn the_history_pages_of_clients_that_do_not_read_stay_within_their_pool() {
    let spec = ClusterSpec::new(1).flag("--memory-limit", "128MiB");
    let cluster = Cluster::start(&spec).await.unwrap();
    let open = async |identity: String| {
        let auth = json!({ "identity": identity });
        let session = Session::open(cluster.addrs[0].client, "", &auth).await;
        session.unwrap()
    };
    let mut ann = open("ann".into()).await;
    let text = [json!("x".repeat(900_000))];
    ann.publish(json!("large"), "e", &text).await.unwrap();
    ann.publish(json!("small"), "e", &[]).await.unwrap();
    let mut stalled = Vec::new();
    for user in 0..60 {
        stalled.push(open(format!("user{user}")).await);
    }
    for session in &mut stalled {
        for id in 1..=8 {
            let (text, attachments) = event("/", Some(id), "history", &[json!("large")]);
            session.wire.send_all(text, attachments).await;
        }
    }
    let used = async || {
        let metrics = cluster.metrics(0).await;
        http::metric(&metrics, "roomcast_resource_bytes", DELIVERIES)
    };
    let is_half_full = |bytes: &[f64]| bytes[0] > POOL_BYTES / 2.0;
    let filled = cluster.wait_metric(("roomcast_resource_bytes", DELIVERIES), is_half_full);
    filled.await.unwrap();
    // Small pages do not wait for the pool. Each of these requests also lets the flood proceed.
    let mut pages = 0;
    for _ in 0..100 {
        let page = ann.ask("history", &[json!("small")]).await.unwrap();
        pages += usize::from(page["ok"] == true);
        let bytes = used().await;
        assert!(bytes < 1.25 * POOL_BYTES, "{bytes}");
    }
    assert!(pages > 50, "{pages}");
}

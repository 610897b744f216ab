//! A flood fills the memory for the replicated state. The smallest member sets the limit.

use std::net::SocketAddr;
use std::time::Duration;

use roomcast_cluster_tests::cluster::{Cluster, ClusterSpec};
use roomcast_cluster_tests::http;
use roomcast_testkit::wait::{ensure, eventually};
use serde_json::{Value, json};

const LIMIT: Duration = Duration::from_secs(90);
const POLL: Duration = Duration::from_millis(20);
const STATE: &[&str] = &[r#"resource="state""#];

/// Publishes one event to new rooms, and returns the response.
async fn publish(api: SocketAddr, namespace: &str, number: usize, rooms: usize) -> Value {
    let rooms = Vec::from_iter((0..rooms).map(|room| format!("{number}:{room}")));
    let body = json!({ "namespace": namespace, "rooms": rooms, "event": "e" });
    let response = http::post(api, "/v1/publish", &body.to_string()).await;
    serde_json::from_str(&response.unwrap().body).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_flood_is_rejected_at_the_smallest_members_limit_and_is_named_to_operators() {
    let spec = ClusterSpec::new(3).gateways(1);
    let spec = spec.node_flag(1, "--memory-limit", "128MiB");
    let mut cluster = Cluster::start(&spec).await.unwrap();
    let gateway = cluster.apis()[3];
    let of_state = async |name| http::metric(&cluster.metrics(0).await, name, STATE);
    let capacity = f64::from(36 << 20);
    eventually(LIMIT, POLL, || async {
        let known = of_state("roomcast_resource_max_bytes").await;
        ensure(known == capacity, format!("the capacity is {known}"))
    })
    .await;

    let mut rejected = 0;
    for number in 0..300 {
        let response = publish(gateway, "/flood", number, 1000).await;
        rejected += usize::from(response["error"]["code"] == "overloaded");
    }
    assert!(rejected > 100, "{rejected}");
    assert!(of_state("roomcast_resource_bytes").await < capacity);
    let quiet = publish(gateway, "/quiet", 0, 1).await;
    assert_ne!(quiet["error"]["code"], "overloaded");
    let problems = http::get(gateway, "/v1/problems").await.unwrap().body;
    for expected in ["`state` is scarce", "that node 2 has", "/flood"] {
        assert!(problems.contains(expected), "{problems}");
    }
    cluster.kill_and_restart_all(Duration::ZERO).await.unwrap();
    cluster.wait_all_ready().await.unwrap();
}

//! Tests that sessions survive a restart of the whole cluster within the resume window.

use std::time::Duration;

use roomcast_cluster_tests::cluster::ClusterSpec;
use roomcast_cluster_tests::fixture::Fixture;
use roomcast_cluster_tests::leaders;
use roomcast_cluster_tests::publisher::PublishSpec;
use roomcast_testkit::proxy::Route;
use tokio::time::sleep;

const LATER: Duration = Duration::from_secs(40);

/// Subscribers and publishers on every node, which may reconnect to any node.
async fn busy_fixture() -> Fixture {
    let mut fixture = Fixture::three().await.unwrap();
    fixture
        .subscribe_everywhere(&["lobby", "hall"])
        .await
        .unwrap();
    for subscriber in &fixture.subscribers {
        subscriber.proxy.route(Route::RoundRobin);
    }
    fixture.publish_everywhere(&PublishSpec::new("lobby"));
    fixture.publish_everywhere(&PublishSpec {
        seed: 50,
        ..PublishSpec::new("hall")
    });
    fixture.wait_acked(60, LATER).await;
    fixture
}

async fn goes_on(fixture: Fixture, title: &str) {
    for subscriber in &fixture.subscribers {
        subscriber.wait_resumed(1, LATER).await;
    }
    fixture.wait_acked(60, LATER).await;
    fixture.finish(title).await;
}

#[tokio::test]
#[ignore = "needs Node.js packages"]
async fn sessions_resume_after_all_nodes_were_killed_at_once() {
    let mut fixture = busy_fixture().await;
    fixture
        .cluster
        .kill_and_restart_all(Duration::from_secs(2))
        .await
        .unwrap();
    goes_on(fixture, "all killed").await;
}

#[tokio::test]
#[ignore = "needs Node.js packages"]
async fn sessions_resume_after_all_nodes_were_drained() {
    let mut fixture = busy_fixture().await;
    for node in &fixture.cluster.nodes {
        node.terminate().unwrap();
    }
    for node in &mut fixture.cluster.nodes {
        let status = node
            .wait_exit(LATER)
            .await
            .unwrap()
            .expect("a drained node ends");
        assert!(status.success(), "drain ends with {status}");
    }
    sleep(Duration::from_secs(1)).await;
    for node in &mut fixture.cluster.nodes {
        node.restart().unwrap();
    }
    fixture.cluster.wait_all_ready().await.unwrap();
    goes_on(fixture, "all drained").await;
}

#[tokio::test]
#[ignore = "needs Node.js packages"]
async fn a_rolling_restart_loses_no_event_and_leaves_the_leaders_balanced() {
    let mut fixture = Fixture::open(&ClusterSpec::new(5)).await.unwrap();
    fixture.subscribe_everywhere(&["lobby"]).await.unwrap();
    for subscriber in &fixture.subscribers {
        subscriber.proxy.route(Route::RoundRobin);
    }
    fixture.publish_everywhere(&PublishSpec::new("lobby"));
    leaders::wait_spread(&fixture.cluster, LATER).await.unwrap();
    for node in 0..5 {
        fixture.cluster.nodes[node].terminate().unwrap();
        let status = fixture.cluster.nodes[node].wait_exit(LATER).await.unwrap();
        assert!(status.expect("a drained node ends").success());
        fixture.cluster.restart(node).await.unwrap();
    }
    leaders::wait_spread(&fixture.cluster, LATER).await.unwrap();
    goes_on(fixture, "rolling restart").await;
}

#[tokio::test]
#[ignore = "needs Node.js packages"]
async fn sessions_of_a_single_node_resume_after_its_kill() {
    let mut fixture = Fixture::open(&ClusterSpec::new(1)).await.unwrap();
    fixture.subscribe_everywhere(&["lobby"]).await.unwrap();
    fixture.publish_everywhere(&PublishSpec::new("lobby"));
    fixture.wait_acked(30, LATER).await;
    fixture
        .cluster
        .kill_and_restart_all(Duration::from_millis(500))
        .await
        .unwrap();
    goes_on(fixture, "one node killed").await;
}

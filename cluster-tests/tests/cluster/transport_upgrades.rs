//! Tests upgrades whose WebSocket reaches a node that does not own the polling session. The session
//! moves to that node and no longer depends on its old owner.

use std::time::Duration;

use roomcast_cluster_tests::fixture::Fixture;
use roomcast_cluster_tests::http::metric;
use roomcast_cluster_tests::publisher::PublishSpec;
use roomcast_testkit::proxy::Route;
use roomcast_testkit::wait::{ensure, eventually};
use tokio::time::sleep;

const LATER: Duration = Duration::from_secs(40);
/// The default transports of unmodified clients.
const BOTH: &[&str] = &["polling", "websocket"];
const UPGRADES: &str = "roomcast_forwarded_upgrades_total";
const CLIENTS: usize = 6;

/// Clients whose connections rotate over the nodes, so nearly every upgrade reaches another node.
async fn upgrading_fixture() -> Fixture {
    let mut fixture = Fixture::three().await.unwrap();
    for client in 0..CLIENTS {
        let client_kind = fixture.official_over(BOTH);
        let index = fixture
            .subscribe(client_kind, client % 3, &["lobby"])
            .await
            .unwrap();
        fixture.subscribers[index].proxy.route(Route::RoundRobin);
    }
    fixture.publish_everywhere(&PublishSpec::new("lobby"));
    fixture.wait_acked(30, LATER).await;
    fixture
}

/// Sum over all nodes.
async fn total(fixture: &Fixture, name: &str, labels: &[&str]) -> f64 {
    let mut total = 0.0;
    for node in 0..fixture.cluster.nodes.len() {
        total += metric(&fixture.cluster.metrics(node).await, name, labels);
    }
    total
}

/// Cuts every client and waits until each has resumed.
async fn cut_all(fixture: &Fixture) {
    for subscriber in &fixture.subscribers {
        let before = subscriber.client.state().connects;
        subscriber.client.cut().await;
        let back = |state: &roomcast_cluster_tests::client::State| state.connects > before;
        subscriber.client.wait_for("back", LATER, back).await;
    }
}

/// Waits until every client has its WebSocket.
async fn wait_upgraded(fixture: &Fixture, at_least: f64) {
    eventually(LATER, Duration::from_millis(50), || async {
        let moved = total(fixture, UPGRADES, &["result=\"moved\""]).await;
        ensure(moved >= at_least, "sessions do not move")
    })
    .await;
}

/// Repeats the upgrades until no session is carried, because a carried one still needs its owner.
async fn reconnect_until_all_move(fixture: &Fixture) {
    for _ in 0..10 {
        let moved = total(fixture, UPGRADES, &["result=\"moved\""]).await;
        let carried = total(fixture, UPGRADES, &["result=\"carried\""]).await;
        cut_all(fixture).await;
        wait_upgraded(fixture, (moved + 1.0).max(4.0)).await;
        // The last upgrades may still be in progress.
        sleep(Duration::from_secs(4)).await;
        if total(fixture, UPGRADES, &["result=\"carried\""]).await == carried {
            return;
        }
    }
    panic!("a session was carried in every round");
}

#[tokio::test]
#[ignore = "needs Node.js packages"]
async fn sessions_move_with_their_upgrade_and_miss_nothing() {
    let fixture = upgrading_fixture().await;
    for round in 1..=8_u32 {
        cut_all(&fixture).await;
        wait_upgraded(&fixture, f64::from(round)).await;
    }
    fixture.wait_acked(60, LATER).await;
    let moved = total(&fixture, UPGRADES, &["result=\"moved\""]).await;
    let carried = total(&fixture, UPGRADES, &["result=\"carried\""]).await;
    println!("moved {moved}, carried {carried}");
    assert!(moved + carried >= 16.0, "most upgrades land elsewhere");
    assert!(
        moved > carried,
        "a busy session may be carried, most are not"
    );
    fixture.finish("moved sessions").await;
}

#[tokio::test]
#[ignore = "needs Node.js packages"]
async fn a_moved_session_does_not_need_its_old_owner() {
    let mut fixture = upgrading_fixture().await;
    reconnect_until_all_move(&fixture).await;
    let victim = 1;
    let before: Vec<_> = fixture
        .subscribers
        .iter()
        .map(|subscriber| {
            (
                subscriber.proxy.upstream(),
                subscriber.client.state().connects,
            )
        })
        .collect();
    fixture.cluster.nodes[victim].kill9().unwrap();
    fixture.wait_acked(60, LATER).await;
    for (subscriber, (node, connects)) in fixture.subscribers.iter().zip(before) {
        if node == Some(victim) {
            let back = subscriber
                .client
                .wait_for("back", LATER, |s| s.connects > connects);
            back.await;
        } else {
            let now = subscriber.client.state().connects;
            assert_eq!(now, connects, "{} at {node:?} reconnected", subscriber.name);
        }
    }
    fixture.cluster.restart(victim).await.unwrap();
    fixture.wait_acked(30, LATER).await;
    fixture.finish("old owners killed").await;
}

//! Tests that a temporary failure never makes an unmodified client give up. The client survives
//! seconds without a leader, during and after its connect, and never receives `44` or `41`.

use std::time::Duration;

use roomcast_cluster_tests::fixture::Fixture;
use roomcast_cluster_tests::publisher::PublishSpec;
use roomcast_cluster_tests::subscriber::{Subscriber, SubscriberSpec};
use roomcast_testkit::proxy::Route;
use tokio::time::sleep;

/// How long the cluster has no leader.
const GAP: Duration = Duration::from_secs(4);

/// How two of three nodes are taken down and brought back.
#[derive(Clone, Copy)]
enum Away {
    Killed,
    Paused,
}

async fn take(fixture: &mut Fixture, away: Away) {
    for node in [1, 2] {
        match away {
            Away::Killed => fixture.cluster.nodes[node].kill9().unwrap(),
            Away::Paused => fixture.cluster.nodes[node].pause().unwrap(),
        }
    }
}

async fn give_back(fixture: &mut Fixture, away: Away) {
    for node in [1, 2] {
        match away {
            Away::Killed => fixture.cluster.nodes[node].restart().unwrap(),
            Away::Paused => fixture.cluster.nodes[node].wake().unwrap(),
        }
    }
    fixture.cluster.wait_all_ready().await.unwrap();
}

async fn connected_clients_survive(away: Away, title: &str) {
    let mut fixture = Fixture::three().await.unwrap();
    for node in 0..3 {
        let official = fixture.official();
        let index = fixture.subscribe(official, node, &["lobby"]).await.unwrap();
        fixture.subscribers[index].proxy.route(Route::RoundRobin);
    }
    fixture.publish_everywhere(&PublishSpec::new("lobby"));
    fixture.wait_acked(30, Duration::from_secs(30)).await;
    take(&mut fixture, away).await;
    sleep(GAP).await;
    give_back(&mut fixture, away).await;
    fixture.wait_acked(30, Duration::from_secs(40)).await;
    fixture.finish(title).await;
}

#[tokio::test]
#[ignore = "needs Node.js packages"]
async fn connected_official_clients_survive_two_killed_nodes() {
    connected_clients_survive(Away::Killed, "two killed").await;
}

#[tokio::test]
#[ignore = "needs Node.js packages"]
async fn connected_official_clients_survive_two_paused_nodes() {
    connected_clients_survive(Away::Paused, "two paused").await;
}

#[tokio::test]
#[ignore = "needs Node.js packages"]
async fn an_official_client_retries_its_connect_until_there_is_a_leader() {
    let mut fixture = Fixture::three().await.unwrap();
    fixture.publish_everywhere(&PublishSpec::new("lobby"));
    fixture.wait_acked(10, Duration::from_secs(30)).await;
    for away in [Away::Killed, Away::Paused] {
        take(&mut fixture, away).await;
        let spec = SubscriberSpec {
            name: "newcomer".to_owned(),
            client_kind: fixture.official(),
            namespace: "/".to_owned(),
            rooms: vec!["lobby".to_owned()],
            auth: serde_json::Map::new(),
            upstreams: fixture.cluster.clients(),
            route: Route::Only(0),
            witness: None,
        };
        let subscriber = Subscriber::start(spec, &fixture.oracle).await.unwrap();
        sleep(GAP).await;
        let state = subscriber.client.state();
        assert_eq!(
            state.gave_up, None,
            "it gave up while nobody led: {state:?}"
        );
        assert_eq!(
            state.connects, 0,
            "there was no quorum to commit its session: {state:?}"
        );
        give_back(&mut fixture, away).await;
        subscriber.wait_ready().await;
        fixture.subscribers.push(subscriber);
    }
    fixture.wait_acked(30, Duration::from_secs(40)).await;
    fixture.finish("connect without a leader").await;
}

//! Tests long-polling without sticky sessions. Each request reaches any node, and clients still
//! receive every event once and in order, even when the session's owner is killed.

use std::time::Duration;

use roomcast_cluster_tests::client::Client;
use roomcast_cluster_tests::cluster::ClusterSpec;
use roomcast_cluster_tests::fixture::Fixture;
use roomcast_cluster_tests::payload::Body;
use roomcast_cluster_tests::publisher::PublishSpec;
use roomcast_testkit::proxy::Route;
use tokio::task::JoinSet;
use tokio::time::sleep;

const LATER: Duration = Duration::from_secs(60);
/// The default transports of unmodified clients.
const BOTH: &[&str] = &["polling", "websocket"];
/// The variable that overrides the number of rounds. Each round kills every node once.
const ROUNDS: &str = "ROUNDS";
/// The ping interval and the ping timeout. A client that loses its WebSocket between `3probe` and
/// `5` stops polling and writing until both have elapsed. This is a bug in engine.io-client that
/// also occurs with the Node.js server. The defaults would exceed the deadlines of these tests.
const HEARTBEAT_MS: &str = "4000";
/// The time that a client has to open, upgrade and exchange events before the next cut.
const CUT_EVERY: Duration = Duration::from_millis(1500);

/// Starts `each` polling clients and `each` upgrading clients per node. Their load balancers send
/// every connection, and therefore every request, to the next node.
async fn polling_fixture(each: usize, spec: &PublishSpec) -> Fixture {
    let cluster = ClusterSpec::new(3)
        .flag("--ping-interval-ms", HEARTBEAT_MS)
        .flag("--ping-timeout-ms", HEARTBEAT_MS);
    let mut fixture = Fixture::open(&cluster).await.unwrap();
    for number in 0..3 * each {
        for transports in [&["polling"][..], BOTH] {
            let client_kind = fixture.official_over(transports);
            let index = fixture
                .subscribe(client_kind, number % 3, &["lobby"])
                .await
                .unwrap();
            fixture.subscribers[index].proxy.route(Route::RoundRobin);
        }
    }
    fixture.publish_everywhere(spec);
    fixture.wait_acked(60, LATER).await;
    fixture
}

#[tokio::test]
#[ignore = "needs Node.js packages"]
async fn any_node_takes_any_request_of_a_polling_session() {
    let fixture = polling_fixture(1, &PublishSpec::new("lobby")).await;
    fixture.wait_acked(200, LATER).await;
    fixture.finish("polling").await;
}

/// Cuts clients repeatedly, so that some are always opening or upgrading.
async fn keep_cutting(clients: Vec<Client>) {
    for turn in 0.. {
        sleep(CUT_EVERY / 3).await;
        for client in clients.iter().skip(turn % 3).step_by(3) {
            client.cut().await;
        }
    }
}

#[tokio::test]
#[ignore = "needs Node.js packages"]
async fn polling_sessions_outlive_their_owners_under_load() {
    let rounds = std::env::var(ROUNDS).map_or(1, |rounds| rounds.parse().unwrap());
    let spec = PublishSpec {
        pace: Some(Duration::from_millis(8)),
        bodies: vec![Body::Text(24), Body::Text(1_000), Body::Binary(200)],
        ..PublishSpec::new("lobby")
    };
    let mut fixture = polling_fixture(2, &spec).await;
    let is_upgrading = |name: &str| name.contains("websocket");
    let upgrading = fixture
        .subscribers
        .iter()
        .filter(|subscriber| is_upgrading(&subscriber.name));
    let clients = upgrading
        .map(|subscriber| subscriber.client.clone())
        .collect();
    let mut cutting = JoinSet::new();
    cutting.spawn(keep_cutting(clients));
    for _ in 0..rounds {
        for victim in 0..3 {
            fixture.wait_acked(150, LATER).await;
            fixture.cluster.nodes[victim].kill9().unwrap();
            fixture.wait_acked(300, LATER).await;
            fixture.cluster.restart(victim).await.unwrap();
        }
    }
    cutting.shutdown().await;
    let resumes = |subscriber: &roomcast_cluster_tests::subscriber::Subscriber| {
        subscriber.client.state().recovered
    };
    println!(
        "resumes: {:?}",
        fixture.subscribers.iter().map(resumes).collect::<Vec<_>>()
    );
    for subscriber in fixture
        .subscribers
        .iter()
        .filter(|subscriber| is_upgrading(&subscriber.name))
    {
        assert!(resumes(subscriber) > 1, "{} was not cut", subscriber.name);
    }
    fixture.finish("polling, owners killed under load").await;
}

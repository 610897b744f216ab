//! Tests that a client that reconnects to any node receives exactly what it missed. There is one
//! test for each way to lose a connection, with publishers running on all nodes throughout.

use std::time::Duration;

use roomcast_cluster_tests::fixture::{Fixture, calm};
use roomcast_cluster_tests::oracle::{Oracle, Target};
use roomcast_cluster_tests::payload::Body;
use roomcast_cluster_tests::publisher::{PublishSpec, Publisher};
use roomcast_cluster_tests::raw::{RawClient, RawSpec};
use roomcast_cluster_tests::subscriber::{ClientKind, Subscriber};
use roomcast_testkit::proxy::Route;
use tokio::time::{Instant, sleep};

/// The deadline for a recovery. Unmodified clients wait up to 0.9 s between attempts.
const BACK: Duration = Duration::from_secs(20);
/// The deadline for a recovery after a kill, which may need an election first.
const BACK_AFTER_KILL: Duration = Duration::from_secs(20);
const LATER: Duration = Duration::from_secs(40);

/// An unmodified client, a raw client and publishers on each node.
async fn busy_fixture(spec: PublishSpec, rooms: &[&str]) -> Fixture {
    let mut fixture = Fixture::three().await.unwrap();
    fixture.subscribe_everywhere(rooms).await.unwrap();
    fixture.publish_everywhere(&spec);
    fixture.wait_acked(30, LATER).await;
    fixture
}

/// Breaks every subscriber's connection with `cut` and recovers it on the next node, `rounds`
/// times.
async fn go_round(fixture: &Fixture, rounds: u64, cut: impl AsyncFn(&Subscriber)) {
    let before: Vec<u64> = fixture
        .subscribers
        .iter()
        .map(|subscriber| subscriber.client.state().recovered)
        .collect();
    for round in 1..=rounds {
        for (index, subscriber) in (0..).zip(&fixture.subscribers) {
            subscriber.proxy.route(Route::Only(
                (index / 2 + usize::try_from(round).unwrap()) % 3,
            ));
            cut(subscriber).await;
        }
        for (subscriber, before) in fixture.subscribers.iter().zip(&before) {
            subscriber.wait_resumed(before + round, BACK).await;
        }
        fixture.wait_acked(20, LATER).await;
    }
}

#[tokio::test]
#[ignore = "needs Node.js packages"]
async fn a_dropped_connection_resumes_on_another_node() {
    let fixture = busy_fixture(PublishSpec::new("lobby"), &["lobby"]).await;
    go_round(&fixture, 5, async |subscriber| subscriber.proxy.cut()).await;
    fixture.finish("dropped").await;
}

#[tokio::test]
#[ignore = "needs Node.js packages"]
async fn a_transport_closed_by_the_client_resumes_on_another_node() {
    let fixture = busy_fixture(PublishSpec::new("lobby"), &["lobby"]).await;
    go_round(&fixture, 5, async |subscriber| {
        subscriber.client.cut().await
    })
    .await;
    fixture.finish("closed by the client").await;
}

#[tokio::test]
#[ignore = "needs Node.js packages"]
async fn a_half_open_connection_is_taken_over_at_once() {
    let fixture = busy_fixture(PublishSpec::new("lobby"), &["lobby"]).await;
    go_round(&fixture, 3, async |subscriber| subscriber.proxy.half_open()).await;
    let deadline = Instant::now() + BACK;
    for subscriber in &fixture.subscribers {
        while subscriber.proxy.half_open_count() > 0 && Instant::now() < deadline {
            sleep(Duration::from_millis(20)).await;
        }
        // A ping timeout would take 45 s to close them.
        assert_eq!(
            subscriber.proxy.half_open_count(),
            0,
            "{}: the old transport is still open",
            subscriber.name
        );
    }
    fixture.finish("half open").await;
}

/// Kills one node while all clients are on another, or on the same one.
async fn kill_case(title: &str, victim_leads: bool, clients_on_victim: bool) {
    let mut fixture = Fixture::three().await.unwrap();
    let group = fixture.group_of_namespace().await.unwrap();
    let leader = fixture.cluster.leader(group).await.unwrap();
    let victim = if victim_leads {
        leader
    } else {
        (leader + 1) % 3
    };
    let gateway = if clients_on_victim {
        victim
    } else {
        (0..3).find(|n| *n != victim && *n != leader).unwrap()
    };
    for _ in 0..2 {
        let official = fixture.official();
        for client_kind in [official, ClientKind::Raw] {
            let index = fixture
                .subscribe(client_kind, gateway, &["lobby"])
                .await
                .unwrap();
            fixture.subscribers[index].proxy.route(Route::RoundRobin);
        }
    }
    fixture.publish_everywhere(&PublishSpec::new("lobby"));
    fixture.wait_acked(30, LATER).await;
    fixture.cluster.nodes[victim].kill9().unwrap();
    for subscriber in &fixture.subscribers {
        let resumes = u64::from(clients_on_victim);
        subscriber.wait_resumed(resumes, BACK_AFTER_KILL).await;
    }
    fixture.wait_acked(60, LATER).await;
    fixture.cluster.restart(victim).await.unwrap();
    fixture.wait_acked(30, LATER).await;
    fixture.finish(title).await;
}

#[tokio::test]
#[ignore = "needs Node.js packages"]
async fn a_session_outlives_its_node() {
    kill_case("gateway killed", false, true).await;
}

#[tokio::test]
#[ignore = "needs Node.js packages"]
async fn a_session_outlives_its_leader() {
    kill_case("leader killed", true, false).await;
}

#[tokio::test]
#[ignore = "needs Node.js packages"]
async fn a_session_outlives_its_node_when_that_node_is_the_leader() {
    kill_case("gateway and leader killed", true, true).await;
}

/// Publishes `spec` while the subscribers are disconnected, then lets them reconnect.
async fn missed_while_away(fixture: &Fixture, spec: PublishSpec, rooms: &[&str]) {
    for subscriber in &fixture.subscribers {
        subscriber.proxy.route(Route::Nowhere);
        subscriber.proxy.cut();
    }
    for (node, room) in rooms.iter().enumerate() {
        let spec = PublishSpec {
            targets: vec![Target::room(room)],
            ..spec.clone()
        };
        let publisher = Publisher::start(fixture.raw(node), &fixture.oracle, spec);
        while publisher.acked.load(std::sync::atomic::Ordering::Relaxed) < 30 {
            sleep(Duration::from_millis(20)).await;
        }
        publisher.finish().await;
    }
    for subscriber in &fixture.subscribers {
        subscriber.proxy.route(Route::RoundRobin);
    }
}

#[tokio::test]
#[ignore = "needs Node.js packages"]
async fn a_client_that_has_received_nothing_yet_resumes() {
    let mut fixture = busy_fixture(PublishSpec::new("lobby"), &["lobby"]).await;
    let official = fixture.official();
    for client_kind in [official, ClientKind::Raw] {
        let index = fixture.subscribe(client_kind, 0, &["quiet"]).await.unwrap();
        assert_eq!(
            fixture
                .oracle
                .received_count(fixture.subscribers[index].number),
            0
        );
    }
    missed_while_away(&fixture, PublishSpec::new("quiet"), &["quiet"]).await;
    for subscriber in &fixture.subscribers {
        subscriber.wait_resumed(1, BACK).await;
    }
    for subscriber in &fixture.subscribers[6..] {
        subscriber.wait_received(30, BACK).await;
    }
    fixture.finish("nothing received yet").await;
}

#[tokio::test]
#[ignore = "needs Node.js packages"]
async fn a_session_in_several_rooms_resumes_with_all_of_them() {
    let rooms = ["a", "b", "c"];
    let several = |names: &[&str]| {
        names
            .iter()
            .map(|name| (*name).to_owned())
            .collect::<Vec<_>>()
    };
    let mut targets: Vec<Target> = rooms.iter().map(|room| Target::room(room)).collect();
    targets.push(Target {
        rooms: several(&["a", "c"]),
        except: Vec::new(),
    });
    targets.push(Target {
        rooms: several(&["b"]),
        except: several(&["c"]),
    });
    let spec = PublishSpec {
        targets,
        ..PublishSpec::new("a")
    };
    let mut fixture = busy_fixture(spec.clone(), &rooms).await;
    fixture.subscribe(ClientKind::Raw, 1, &["b"]).await.unwrap();
    missed_while_away(&fixture, spec, &rooms).await;
    for subscriber in &fixture.subscribers {
        subscriber.wait_resumed(1, BACK).await;
    }
    go_round(&fixture, 3, async |subscriber| subscriber.proxy.cut()).await;
    fixture.finish("several rooms").await;
}

#[tokio::test]
#[ignore = "needs Node.js packages"]
async fn two_namespaces_on_one_connection_resume_both() {
    let mut fixture = Fixture::three().await.unwrap();
    fixture.namespace = "/one".to_owned();
    let other = Oracle::new();
    let mut beside = Vec::new();
    for node in 0..3 {
        let official = fixture.official();
        let index = fixture.subscribe(official, node, &["lobby"]).await.unwrap();
        let rooms = vec!["lobby".to_owned()];
        let subscriber = Subscriber::connect_multiplexed(
            &fixture.subscribers[index],
            &fixture.driver,
            "/two",
            rooms,
            &other,
        );
        beside.push(subscriber.await.unwrap());
    }
    fixture.publish_everywhere(&PublishSpec::new("lobby"));
    let namespace = "/two".to_owned();
    let spec = RawSpec {
        namespace,
        ..RawSpec::new(fixture.cluster.clients())
    };
    let client = roomcast_cluster_tests::client::Client::Raw(RawClient::start(
        spec,
        std::sync::Arc::new(|_| ()),
    ));
    let publisher = Publisher::start(client, &other, PublishSpec::new("lobby"));
    for round in 1..=4 {
        fixture.wait_acked(20, LATER).await;
        for (index, subscriber) in fixture.subscribers.iter().enumerate() {
            subscriber.proxy.route(Route::Only((index + round) % 3));
            subscriber.proxy.cut();
        }
        for subscriber in fixture.subscribers.iter().chain(&beside) {
            subscriber.wait_resumed(round as u64, BACK).await;
        }
    }
    publisher.finish().await;
    calm(&other)
        .await
        .assert_clean("two namespaces, the second");
    fixture.finish("two namespaces, the first").await;
}

#[tokio::test]
#[ignore = "needs Node.js packages"]
async fn missed_binary_events_are_replayed_intact() {
    let bodies = vec![
        Body::Binary(0),
        Body::Binary(1),
        Body::Binary(5_000),
        Body::Text(10),
    ];
    let spec = PublishSpec {
        bodies,
        ..PublishSpec::new("lobby")
    };
    let fixture = busy_fixture(spec.clone(), &["lobby"]).await;
    missed_while_away(&fixture, spec, &["lobby"]).await;
    for subscriber in &fixture.subscribers {
        subscriber.wait_resumed(1, BACK).await;
    }
    go_round(&fixture, 2, async |subscriber| subscriber.proxy.cut()).await;
    fixture.finish("binary").await;
}

#[tokio::test]
#[ignore = "needs Node.js packages"]
async fn a_client_that_was_away_for_seconds_gets_everything_it_missed() {
    let spec = PublishSpec {
        pace: Some(Duration::from_millis(4)),
        ..PublishSpec::new("lobby")
    };
    let fixture = busy_fixture(spec, &["lobby"]).await;
    let before: Vec<usize> = fixture
        .subscribers
        .iter()
        .map(|subscriber| fixture.oracle.received_count(subscriber.number))
        .collect();
    for subscriber in &fixture.subscribers {
        subscriber.proxy.route(Route::Nowhere);
        subscriber.proxy.cut();
    }
    sleep(Duration::from_secs(4)).await;
    for subscriber in &fixture.subscribers {
        subscriber.proxy.route(Route::RoundRobin);
    }
    for (subscriber, before) in fixture.subscribers.iter().zip(before) {
        subscriber.wait_resumed(1, BACK).await;
        subscriber.wait_received(before + 200, BACK).await;
    }
    fixture.finish("away for seconds").await;
}

/// The cuts come faster than clients can recover.
#[tokio::test]
#[ignore = "needs Node.js packages"]
async fn disconnects_during_recovery_lose_no_event() {
    let fixture = busy_fixture(PublishSpec::new("lobby"), &["lobby", "hall"]).await;
    for round in 0..8 {
        for (index, subscriber) in fixture.subscribers.iter().enumerate() {
            subscriber.proxy.route(Route::Only((index / 2 + round) % 3));
            subscriber.proxy.cut();
        }
        fixture.wait_acked(20, LATER).await;
    }
    fixture.finish("cuts amid reconnecting").await;
}

/// Each cut interrupts the replay that follows the previous cut.
#[tokio::test]
#[ignore = "needs Node.js packages"]
async fn an_interrupted_replay_continues_from_the_last_offset() {
    let bodies = vec![Body::Text(8_000)];
    let spec = PublishSpec {
        bodies,
        pace: Some(Duration::from_millis(8)),
        ..PublishSpec::new("lobby")
    };
    let fixture = busy_fixture(spec, &["lobby"]).await;
    for round in 0..8 {
        for (index, subscriber) in fixture.subscribers.iter().enumerate() {
            subscriber.proxy.route(Route::Only((index + round) % 3));
            subscriber.proxy.cut();
        }
        sleep(Duration::from_millis(350)).await;
    }
    for subscriber in &fixture.subscribers {
        subscriber.wait_resumed(1, BACK).await;
    }
    fixture.finish("cut again and again").await;
}

#[tokio::test]
#[ignore = "needs Node.js packages"]
async fn sessions_of_a_paused_node_resume_elsewhere_and_survive_its_return() {
    let mut fixture = Fixture::three().await.unwrap();
    for _ in 0..2 {
        let official = fixture.official();
        for client_kind in [official, ClientKind::Raw] {
            fixture.subscribe(client_kind, 2, &["lobby"]).await.unwrap();
        }
    }
    fixture.publish_everywhere(&PublishSpec::new("lobby"));
    fixture.wait_acked(30, LATER).await;
    fixture.cluster.nodes[2].pause().unwrap();
    for subscriber in &fixture.subscribers {
        subscriber.proxy.route(Route::Only(0));
        subscriber.proxy.half_open();
    }
    for subscriber in &fixture.subscribers {
        subscriber.wait_resumed(1, BACK_AFTER_KILL).await;
    }
    fixture.wait_acked(30, LATER).await;
    sleep(Duration::from_secs(7)).await;
    fixture.cluster.nodes[2].wake().unwrap();
    fixture.cluster.wait_all_ready().await.unwrap();
    go_round(&fixture, 2, async |subscriber| subscriber.proxy.cut()).await;
    fixture.finish("paused gateway").await;
}

//! Tests that each lifecycle event is reported exactly once and matches what the client did, even
//! when the streaming node and the clients' nodes are killed.

use std::time::Duration;

use roomcast_cluster_tests::cluster::ClusterSpec;
use roomcast_cluster_tests::consumer::{ConsumerSpec, StreamConsumer, read_behind};
use roomcast_cluster_tests::fixture::{Fixture, lifecycle_calm};
use roomcast_cluster_tests::offset::Offset;
use roomcast_cluster_tests::oracle::lifecycle::Content;
use roomcast_cluster_tests::subscriber::{ClientKind, Subscriber};
use roomcast_testkit::proxy::Route;
use tokio::time::{sleep, timeout};

/// Long enough for every client that reconnects.
const RESUME_WINDOW: &str = "7s";
/// The deadline for a client of a killed node to recover on another node.
const RESUMED_WITHIN: Duration = Duration::from_secs(20);
/// The deadline for all lifecycle events, including an expiry.
const TOLD_WITHIN: Duration = Duration::from_secs(20);
/// Keeps the stream consumer on its node for as long as that node serves it.
const FOR_GOOD: Duration = Duration::from_secs(600);

async fn leave(subscriber: &Subscriber, room: &str) {
    let leaving = async {
        while !subscriber.leave(room).await {
            sleep(Duration::from_millis(100)).await;
        }
    };
    timeout(RESUMED_WITHIN, leaving).await.expect("no answer");
}

/// Kills a node and waits until its clients have recovered elsewhere. All clients join `room`
/// immediately, some of them before they notice the failure.
async fn kill(fixture: &mut Fixture, node: usize, room: &str) {
    for subscriber in &fixture.subscribers {
        subscriber.proxy.route(Route::RoundRobin);
    }
    let holds = |subscriber: &&Subscriber| subscriber.proxy.upstream() == Some(node);
    let held: Vec<(&Subscriber, u64)> = fixture
        .subscribers
        .iter()
        .filter(holds)
        .map(|subscriber| (subscriber, subscriber.client.state().recovered))
        .collect();
    assert!(!held.is_empty(), "node {} holds no socket", node + 1);
    fixture.cluster.nodes[node].kill9().unwrap();
    for subscriber in &fixture.subscribers {
        subscriber.join(room).await;
    }
    for (subscriber, recovered) in held {
        subscriber.wait_resumed(recovered + 1, RESUMED_WITHIN).await;
    }
}

/// Asserts that every node resumes from every offset with exactly the messages that followed it.
async fn assert_resumable(fixture: &Fixture, story: &[(Offset, Content)]) {
    for (count, (after, _)) in story.iter().enumerate() {
        let rest = story.iter().filter(|(offset, _)| offset > after);
        let rest: Vec<_> = rest.cloned().collect();
        let node = fixture.cluster.apis()[count % 3];
        let told = read_behind(node, "/", *after, rest.len()).await;
        assert_eq!(told.unwrap(), rest, "behind {after}");
    }
}

#[tokio::test]
#[ignore = "needs Node.js packages"]
async fn lifecycle_records_stay_exact_when_nodes_are_killed() {
    let spec = ClusterSpec::new(3).setting("resume_window", RESUME_WINDOW);
    let mut fixture = Fixture::open(&spec).await.unwrap();
    let lifecycle = fixture.oracle.lifecycle.clone();
    let spec = ConsumerSpec {
        nodes: fixture.cluster.apis(),
        credentials: None,
        namespace: "/".to_owned(),
        stay: FOR_GOOD,
    };
    let follower = StreamConsumer::start(spec, &lifecycle).await;
    assert_eq!(follower.node(), Some(0));
    fixture.subscribe_everywhere(&["lobby"]).await.unwrap();
    let lost = fixture
        .subscribe(ClientKind::Sdk, 2, &["lobby"])
        .await
        .unwrap();
    // The clients that have left.
    let mut gone = vec![fixture.subscribers.remove(lost)];
    gone[0].vanish().await;
    let mut joins = 7;

    // Kill the streaming node. Meanwhile, sockets on the other nodes come and go.
    kill(&mut fixture, 0, "first").await;
    joins += 6;
    leave(&fixture.subscribers[2], "lobby").await;
    leave(&fixture.subscribers[4], "first").await;
    fixture.subscribers[2].join("lobby").await;
    gone.push(fixture.subscribers.remove(3));
    gone[1].close().await;
    joins += 1;
    fixture.cluster.restart(0).await.unwrap();
    let teller = follower.node().unwrap();
    assert_ne!(teller, 0, "it has not gone on elsewhere");

    // Kill a node that has sockets but does not serve the stream.
    let holder = 3 - teller;
    fixture.subscribers[0].proxy.route(Route::Only(holder));
    fixture.subscribers[0].proxy.cut();
    fixture.subscribers[0].wait_resumed(2, RESUMED_WITHIN).await;
    kill(&mut fixture, holder, "second").await;
    joins += 5;
    leave(&fixture.subscribers[0], "first").await;
    leave(&fixture.subscribers[1], "second").await;
    fixture.cluster.restart(holder).await.unwrap();

    // Open one more new session, then end all sessions.
    let late = fixture.official();
    fixture
        .subscribe(late, holder, &["lobby", "first"])
        .await
        .unwrap();
    joins += 2;
    for subscriber in &fixture.subscribers {
        subscriber.close().await;
    }
    let report = lifecycle_calm(&lifecycle, TOLD_WITHIN).await;
    report.assert_clean("a lifecycle under kills");
    assert_eq!((report.connects, report.unclaimed), (8, 0));
    assert_eq!((report.joins, report.leaves), (joins, joins));
    assert_eq!((report.disconnects, report.expiries), (7, 1));
    assert!(report.streams >= 2, "{report}");
    assert_resumable(&fixture, &lifecycle.story()).await;
}

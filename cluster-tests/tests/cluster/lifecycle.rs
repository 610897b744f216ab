//! Tests that each lifecycle event is reported exactly once and matches what the client did, even
//! when the streaming node and the clients' nodes are killed.

use std::time::Duration;

use roomcast_cluster_tests::cluster::ClusterSpec;
use roomcast_cluster_tests::follower::{Follower, FollowerSpec, read_behind};
use roomcast_cluster_tests::link::Route;
use roomcast_cluster_tests::offset::Offset;
use roomcast_cluster_tests::oracle::lifecycle::Told;
use roomcast_cluster_tests::seat::{Make, Seat};
use roomcast_cluster_tests::stage::{Stage, lifecycle_calm};
use tokio::time::{sleep, timeout};

/// Long enough for every client that reconnects.
const RESUME_WINDOW: &str = "7s";
/// The deadline for a client of a killed node to recover on another node.
const RESUMED_WITHIN: Duration = Duration::from_secs(20);
/// The deadline for all lifecycle events, including an expiry.
const TOLD_WITHIN: Duration = Duration::from_secs(20);
/// Keeps the stream consumer on its node for as long as that node serves it.
const FOR_GOOD: Duration = Duration::from_secs(600);

async fn leave(seat: &Seat, room: &str) {
    let leaving = async {
        while !seat.leave(room).await {
            sleep(Duration::from_millis(100)).await;
        }
    };
    timeout(RESUMED_WITHIN, leaving).await.expect("no answer");
}

/// Kills a node and waits until its clients have recovered elsewhere. All clients join `room`
/// immediately, some of them before they notice the failure.
async fn kill(stage: &mut Stage, node: usize, room: &str) {
    for seat in &stage.seats {
        seat.link.route(Route::RoundRobin);
    }
    let holds = |seat: &&Seat| seat.link.upstream() == Some(node);
    let held: Vec<(&Seat, u64)> = stage
        .seats
        .iter()
        .filter(holds)
        .map(|seat| (seat, seat.client.state().recovered))
        .collect();
    assert!(!held.is_empty(), "node {} holds no socket", node + 1);
    stage.cluster.nodes[node].kill9().unwrap();
    for seat in &stage.seats {
        seat.join(room).await;
    }
    for (seat, recovered) in held {
        seat.wait_resumed(recovered + 1, RESUMED_WITHIN).await;
    }
}

/// Asserts that every node resumes from every offset with exactly the messages that followed it.
async fn assert_resumable(stage: &Stage, story: &[(Offset, Told)]) {
    for (count, (after, _)) in story.iter().enumerate() {
        let rest = story.iter().filter(|(offset, _)| offset > after);
        let rest: Vec<_> = rest.cloned().collect();
        let node = stage.cluster.apis()[count % 3];
        let told = read_behind(node, "/", *after, rest.len()).await;
        assert_eq!(told.unwrap(), rest, "behind {after}");
    }
}

#[tokio::test]
#[ignore = "needs Node.js packages"]
async fn lifecycle_records_stay_exact_when_nodes_are_killed() {
    let spec = ClusterSpec::new(3).flag("--resume-window", RESUME_WINDOW);
    let mut stage = Stage::open(&spec).await.unwrap();
    let lifecycle = stage.oracle.lifecycle.clone();
    let spec = FollowerSpec {
        nodes: stage.cluster.apis(),
        namespace: "/".to_owned(),
        stay: FOR_GOOD,
    };
    let follower = Follower::start(spec, &lifecycle).await;
    assert_eq!(follower.node(), Some(0));
    stage.seat_everywhere(&["lobby"]).await.unwrap();
    let lost = stage.seat(Make::Sdk, 2, &["lobby"]).await.unwrap();
    // The clients that have left.
    let mut gone = vec![stage.seats.remove(lost)];
    gone[0].vanish().await;
    let mut joins = 7;

    // Kill the streaming node. Meanwhile, sockets on the other nodes come and go.
    kill(&mut stage, 0, "first").await;
    joins += 6;
    leave(&stage.seats[2], "lobby").await;
    leave(&stage.seats[4], "first").await;
    stage.seats[2].join("lobby").await;
    gone.push(stage.seats.remove(3));
    gone[1].close().await;
    joins += 1;
    stage.cluster.restart(0).await.unwrap();
    let teller = follower.node().unwrap();
    assert_ne!(teller, 0, "it has not gone on elsewhere");

    // Kill a node that has sockets but does not serve the stream.
    let holder = 3 - teller;
    stage.seats[0].link.route(Route::Only(holder));
    stage.seats[0].link.cut();
    stage.seats[0].wait_resumed(2, RESUMED_WITHIN).await;
    kill(&mut stage, holder, "second").await;
    joins += 5;
    leave(&stage.seats[0], "first").await;
    leave(&stage.seats[1], "second").await;
    stage.cluster.restart(holder).await.unwrap();

    // Open one more new session, then end all sessions.
    let late = stage.stock();
    stage.seat(late, holder, &["lobby", "first"]).await.unwrap();
    joins += 2;
    for seat in &stage.seats {
        seat.close().await;
    }
    let report = lifecycle_calm(&lifecycle, TOLD_WITHIN).await;
    report.assert_clean("a lifecycle under kills");
    assert_eq!((report.connects, report.unclaimed), (8, 0));
    assert_eq!((report.joins, report.leaves), (joins, joins));
    assert_eq!((report.disconnects, report.expiries), (7, 1));
    assert!(report.streams >= 2, "{report}");
    assert_resumable(&stage, &lifecycle.story()).await;
}

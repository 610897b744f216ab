//! A leader is partitioned and then rejoins, or loses its link to one follower.

use std::time::Duration;

use bytes::Bytes;
use tokio::time::Instant;

use super::link::linked;
use super::until;
use crate::ProposeError;

#[tokio::test(flavor = "multi_thread")]
async fn a_partitioned_leader_rejects_proposals_and_rejoins_as_a_follower() {
    let (mut cluster, links) = linked().await;
    cluster.propose(0, "before").await;
    cluster.applied(0, 1).await;
    until("all probes succeed", || {
        cluster.running_nodes().all(|node| {
            let peers = node.consensus.peers();
            cluster.specs.iter().all(|to| peers.contact(to.id).is_up())
        })
    })
    .await;

    let old = cluster.leader(0).await;
    links.cut(old, true);
    let gone = Instant::now();
    until("the old leader knows that it has no quorum", || {
        !cluster.node(old).consensus.status(0).leading
    })
    .await;
    println!("without quorum after {:?}", gone.elapsed());
    let refused = cluster
        .node(old)
        .consensus
        .propose(0, Bytes::from_static(b"lost"))
        .await;
    assert_eq!(refused, Err(ProposeError::NotLeader(None)));
    let new = cluster.leader(0).await;
    println!("a new leader after {:?}", gone.elapsed());
    assert_ne!(new, old);
    // From here on, only the old leader could depose the new one.
    let third = cluster.node(3 - old - new).consensus.group(0).unwrap();
    third.raft.runtime_config().elect(false);
    for i in 0..10 {
        cluster.propose(0, &format!("during{i}")).await;
    }
    // A probe fails only after it has tried every known address of the node.
    let peers = cluster.node(new).consensus.peers();
    let old_id = cluster.specs[old].id;
    until("a failed probe", || peers.contact(old_id).failure.is_some()).await;
    tokio::time::sleep(Duration::from_secs(2)).await;
    assert_eq!(cluster.node(old).states[0].count(), 1, "it was cut off");

    let term = cluster.node(new).consensus.status(0).term;
    links.cut(old, false);
    let healed = Instant::now();
    cluster.applied(0, 11).await;
    println!("caught up {:?} after the links came back", healed.elapsed());
    cluster.assert_equal(0);
    cluster.leader(0).await;
    let status = cluster.node(new).consensus.status(0);
    assert!(
        status.leading && status.term == term,
        "it deposed nobody: {status:?}"
    );

    // This time, a connection that was in use is dead when the links are restored.
    links.cut(old, true);
    for i in 0..10 {
        cluster.propose(0, &format!("again{i}")).await;
    }
    tokio::time::sleep(Duration::from_secs(2)).await;
    links.cut(old, false);
    let healed = Instant::now();
    cluster.applied(0, 21).await;
    println!(
        "caught up {:?} after the links came back again",
        healed.elapsed()
    );
    cluster.assert_equal(0);
    cluster.kill_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_gets_large_entries_through_the_third_member_while_its_link_is_broken() {
    let (mut cluster, links) = linked().await;
    let leader = cluster.lasting_leader(0).await;
    let follower = (leader + 1) % 3;
    let broken_links = |slot| cluster.node(slot).consensus.peers().broken_links().len();
    let partition = |is_cut| {
        for ends in [(leader, follower), (follower, leader)] {
            links.0[&ends].partition(is_cut);
        }
    };

    partition(true);
    // Larger than every window and buffer of a tunnel.
    cluster.propose(0, &"x".repeat(3 << 20)).await;
    cluster.applied(0, 1).await;
    until("both ends have a detour", || {
        [leader, follower].map(broken_links) == [1, 1]
    })
    .await;

    partition(false);
    until("both ends are direct again", || {
        [leader, follower].map(broken_links) == [0, 0]
    })
    .await;
    cluster.propose(0, "after").await;
    cluster.applied(0, 2).await;
    cluster.assert_equal(0);
    cluster.kill_all().await;
}

//! Damaged logs and snapshots, on running and on starting nodes.

use std::fs;
use std::os::unix::fs::FileExt;
use std::path::Path;

use super::{Cluster, until};
use crate::offline::StoppedNode;

const SNAPSHOTS: &str = "groups/0/snapshots";

/// Flips a bit of a command in one of a node's directories.
pub(super) fn damage(cluster: &Cluster, slot: usize, dir: &str, number: usize) {
    damage_in(&cluster.specs[slot].dir.join(dir), number);
}

pub(super) fn damage_in(dir: &Path, number: usize) {
    let text = format!("<command {number}>");
    for file in fs::read_dir(dir).unwrap() {
        let path = file.unwrap().path();
        let bytes = fs::read(&path).unwrap();
        if let Some(at) = bytes
            .windows(text.len())
            .position(|it| it == text.as_bytes())
        {
            let file = fs::File::options().write(true).open(path).unwrap();
            return file.write_all_at(&[bytes[at] ^ 1], at as u64).unwrap();
        }
    }
    panic!("{text} is not in {}", dir.display());
}

/// Writes ten commands. Only the last ones fit in the cache.
async fn write_ten(cluster: &Cluster) -> usize {
    let leader = cluster.leader(0).await;
    for number in 0..10 {
        let command = format!("<command {number}>{}", "x".repeat(150_000));
        cluster.propose(0, &command).await;
        cluster.applied(0, number + 1).await;
    }
    leader
}

async fn purge_all(cluster: &Cluster, slot: usize) {
    let consensus = &cluster.node(slot).consensus;
    let at = consensus.snapshot(0).await.unwrap();
    consensus.purge(0, at).await.unwrap();
    until("the log is purged", || consensus.status(0).first > at).await;
}

async fn assert_whole(mut cluster: Cluster) {
    cluster.applied(0, 10).await;
    cluster.propose(0, "after the repair").await;
    cluster.applied(0, 11).await;
    cluster.assert_equal(0);
    let is_trusted = || {
        cluster
            .running_nodes()
            .all(|it| it.consensus.doubt().is_none())
    };
    until("no node is in doubt", is_trusted).await;
    cluster.kill_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn damage_to_different_entries_on_all_nodes_loses_nothing() {
    let mut cluster = Cluster::with_long_timeouts(3).await;
    write_ten(&cluster).await;
    cluster.kill_all().await;
    // Only one copy of each of these entries is intact.
    for (slot, numbers) in [[2, 3], [3, 4], [4, 2]].into_iter().enumerate() {
        numbers
            .into_iter()
            .for_each(|number| damage(&cluster, slot, "log", number));
    }
    for _ in 0..2 {
        cluster.kill_all().await;
        cluster.start_all().await;
        for node in cluster.running_nodes() {
            assert_eq!(node.consensus.damaged_files().len(), 1);
            assert_eq!(
                node.consensus.doubt(),
                None,
                "a checkpoint follows the damage"
            );
        }
    }
    assert_whole(cluster).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_replaces_a_damaged_entry_that_the_other_nodes_have_purged() {
    let mut cluster = Cluster::with_long_timeouts(3).await;
    let follower = (write_ten(&cluster).await + 1) % 3;
    cluster.kill(follower).await;
    damage(&cluster, follower, "log", 2);
    for other in [1, 2] {
        purge_all(&cluster, (follower + other) % 3).await;
    }
    cluster.start_one(follower).await.unwrap();
    assert_eq!(*cluster.node(follower).states[0].restored.lock(), 1);
    assert_whole(cluster).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_snapshot_is_copied_from_a_node_that_has_to_create_one() {
    let mut cluster = Cluster::with_long_timeouts(3).await;
    write_ten(&cluster).await;
    purge_all(&cluster, 0).await;
    cluster.kill_all().await;
    damage(&cluster, 0, SNAPSHOTS, 2);
    cluster.start_all().await;
    assert_whole(cluster).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_replicates_past_a_damaged_entry_with_or_without_another_copy() {
    for has_copy in [true, false] {
        let mut cluster = Cluster::with_long_timeouts(3).await;
        let leader = cluster.lasting_leader(0).await;
        let (behind, third) = ((leader + 1) % 3, (leader + 2) % 3);
        cluster.kill(behind).await;
        write_ten(&cluster).await;
        damage(&cluster, leader, "log", 2);
        if !has_copy {
            damage(&cluster, third, "log", 2);
        }
        cluster.start_one(behind).await.unwrap();
        let consensus = &cluster.node(leader).consensus;
        until("the damage is found", || {
            !consensus.damaged_files().is_empty()
        })
        .await;
        if !has_copy {
            purge_all(&cluster, leader).await;
        }
        cluster.applied(0, 10).await;
        assert_eq!(
            *cluster.node(behind).states[0].restored.lock() == 0,
            has_copy
        );
        assert_whole(cluster).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reader_of_a_damaged_entry_gets_it_from_another_node() {
    let mut cluster = Cluster::with_long_timeouts(3).await;
    write_ten(&cluster).await;
    damage(&cluster, 0, "log", 2);
    damage(&cluster, 1, "log", 2);
    let node = cluster.node(0);
    let expected = node.states[0].commands.lock()[1..4].to_vec();
    let indexes = Vec::from_iter(expected.iter().map(|(index, _)| *index));
    assert!(node.consensus.read_anywhere(0, &indexes).await.unwrap() == expected);
    assert!(
        node.consensus
            .read_first(0, &indexes, 1 << 20)
            .await
            .unwrap()
            == expected
    );
    cluster.kill_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_running_node_replaces_its_damaged_snapshot_without_any_peer() {
    let mut cluster = Cluster::running(1).await;
    write_ten(&cluster).await;
    purge_all(&cluster, 0).await;
    damage(&cluster, 0, SNAPSHOTS, 8);
    let consensus = &cluster.node(0).consensus;
    let state = consensus.member_state().unwrap();
    crate::repair::verify(&state.local, &state.wal).await;
    assert_eq!(
        consensus.damaged_files(),
        ["the snapshot of group 0 is damaged"]
    );
    consensus.begin_repair().await.unwrap();
    until("it is replaced", || consensus.damaged_files().is_empty()).await;
    cluster.kill_all().await;
    cluster.start_all().await;
    assert_whole(cluster).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn without_any_copy_a_node_names_the_damage_and_a_recovery_ends_before_it() {
    let mut cluster = Cluster::running(1).await;
    write_ten(&cluster).await;
    let index = cluster.node(0).states[0].commands.lock()[2].0;
    cluster.kill_all().await;
    damage(&cluster, 0, "log", 2);
    let error = cluster.start_one(0).await.unwrap_err().to_string();
    assert!(
        error.contains("log-0000000000 is damaged at byte"),
        "{error}"
    );
    assert!(error.contains(&format!("copy of entry {index}")), "{error}");
    let stopped = StoppedNode::open(&cluster.specs[0].dir).unwrap();
    assert_eq!(stopped.behind(0, None).unwrap(), 0..index);
    assert!(stopped.may_be_old() && stopped.committed(0) == Some(index - 1));
}

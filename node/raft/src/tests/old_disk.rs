//! No acknowledged entry is lost when a disk is rolled back, copied, or loses its log's tail.

use std::fs;
use std::io::ErrorKind;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::UNIX_EPOCH;

use openraft::storage::RaftLogStorageExt;
use roomcast_platform::files::read_json;
use roomcast_types::ids::GroupId;
use roomcast_wal::Wal;

use super::{Cluster, GROUPS, NodeSpec, config, start, until};
use crate::startup::open_log;
use crate::storage::identity::Identity;
use crate::storage::log_store::LogStore;
use crate::types::{Content, LogEntry, log_id};

/// Copies a directory like `cp -a`. Files that a running node deletes meanwhile are skipped.
fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap() {
        let (from, to) = {
            let entry = entry.unwrap();
            (entry.path(), to.join(entry.file_name()))
        };
        if from.is_dir() {
            copy(&from, &to);
        } else if let Err(error) = fs::copy(&from, &to) {
            assert_eq!(error.kind(), ErrorKind::NotFound, "{from:?}");
        }
    }
}

fn copy_of(cluster: &Cluster, slot: usize) -> PathBuf {
    let dir = &cluster.specs[slot].dir;
    let to = dir.with_extension("copy");
    fs::remove_dir_all(&to).ok();
    copy(dir, &to);
    to
}

fn put_back(cluster: &Cluster, slot: usize, from: &Path) {
    let dir = &cluster.specs[slot].dir;
    fs::remove_dir_all(dir).unwrap();
    copy(from, dir);
}

/// Makes a copy look like a rollback of the whole file system, which keeps inodes and creation
/// times.
fn disguise(dir: &Path) {
    let path = dir.join("life.json");
    let file = fs::metadata(&path).unwrap();
    let born = file.created().unwrap().duration_since(UNIX_EPOCH).unwrap();
    let mut life: serde_json::Value = read_json(dir, "life.json").unwrap();
    life["inode"] = file.ino().into();
    life["born"] = u64::try_from(born.as_nanos()).unwrap().into();
    fs::write(&path, life.to_string()).unwrap();
}

/// Waits long enough for several elections.
async fn elections(cluster: &Cluster) {
    tokio::time::sleep(cluster.timings.election_max * 5).await;
}

#[derive(Debug, Clone, Copy)]
enum Step {
    Copied,
    Restarted,
    ThirdStopped,
}

/// Nodes 1 and 2 acknowledge entries while node 3 is down, and then stop. Node 2 restarts from an
/// older copy, together with node 3.
async fn two_comes_back_old(order: [Step; 3], is_disguised: bool) {
    let mut cluster = Cluster::running(3).await;
    cluster.propose(0, "before").await;
    cluster.applied(0, 1).await;
    let mut old = None;
    for step in order {
        match step {
            Step::Copied => old = Some(copy_of(&cluster, 1)),
            Step::Restarted => {
                cluster.kill(1).await;
                cluster.start_one(1).await.unwrap();
                let heard = || cluster.node(1).consensus.status(0).leader.is_some();
                until("it has a leader", heard).await;
            }
            Step::ThirdStopped => cluster.kill(2).await,
        }
    }
    for paid in ["paid 1", "paid 2", "paid 3"] {
        cluster.propose(0, paid).await;
    }
    cluster.applied(0, 4).await;
    cluster.kill_all().await;
    put_back(&cluster, 1, &old.unwrap());
    if is_disguised {
        disguise(&cluster.specs[1].dir);
    }
    cluster.start_one(1).await.unwrap();
    cluster.start_one(2).await.unwrap();
    elections(&cluster).await;
    for node in cluster.running_nodes() {
        assert!(!node.consensus.status(0).leading, "{order:?}: paid is lost");
    }
    let doubt = cluster.node(1).consensus.doubt().unwrap();
    let first = &cluster.specs[0].address;
    assert!(doubt.contains(&format!("node 1 at {first}")), "{doubt}");
    assert_eq!(cluster.node(2).consensus.doubt(), None);

    cluster.start_one(0).await.unwrap();
    cluster.propose(0, "after").await;
    cluster.applied(0, 5).await;
    cluster.assert_equal(0);
    assert_eq!(cluster.node(1).states[0].texts()[1], "paid 1");
    let healed = || cluster.node(1).consensus.doubt().is_none();
    until("it is as good as the others", healed).await;
    // Now its vote is needed.
    cluster.kill(2).await;
    cluster.propose(0, "with its vote").await;
    cluster.applied(0, 6).await;
    cluster.kill_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_disk_copy_from_before_a_restart_and_a_peer_stop_loses_no_entry() {
    use Step::{Copied, Restarted, ThirdStopped};
    two_comes_back_old([Copied, Restarted, ThirdStopped], false).await;
    two_comes_back_old([Copied, ThirdStopped, Restarted], false).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_disk_copy_from_between_a_restart_and_a_peer_stop_loses_no_entry() {
    use Step::{Copied, Restarted, ThirdStopped};
    two_comes_back_old([Restarted, Copied, ThirdStopped], false).await;
    two_comes_back_old([ThirdStopped, Copied, Restarted], false).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_disk_copy_from_after_a_restart_and_a_peer_stop_loses_no_entry() {
    use Step::{Copied, Restarted, ThirdStopped};
    two_comes_back_old([Restarted, ThirdStopped, Copied], false).await;
    two_comes_back_old([ThirdStopped, Restarted, Copied], false).await;
}

/// `cp -a copy/. dir` writes into the files that are there, and they keep their inodes.
#[tokio::test(flavor = "multi_thread")]
async fn a_disk_copy_restored_in_place_loses_no_entry() {
    let mut cluster = Cluster::running(3).await;
    cluster.propose(0, "before").await;
    cluster.applied(0, 1).await;
    cluster.kill(2).await;
    let old = copy_of(&cluster, 1);
    cluster.propose(0, "paid").await;
    cluster.applied(0, 2).await;
    cluster.kill_all().await;
    copy(&old, &cluster.specs[1].dir);
    cluster.start_one(1).await.unwrap();
    cluster.start_one(2).await.unwrap();
    elections(&cluster).await;
    for node in cluster.running_nodes() {
        assert!(!node.consensus.status(0).leading, "paid is lost");
    }
    cluster.start_one(0).await.unwrap();
    cluster.propose(0, "after").await;
    cluster.applied(0, 3).await;
    cluster.assert_equal(0);
    cluster.kill_all().await;
}

/// No file shows the rollback, but the third node has seen the restart.
#[tokio::test(flavor = "multi_thread")]
async fn a_rolled_back_volume_is_detected_by_a_peer_that_saw_a_later_generation() {
    use Step::{Copied, Restarted, ThirdStopped};
    two_comes_back_old([Copied, Restarted, ThirdStopped], true).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_on_an_old_disk_catches_up_from_healthy_peers() {
    let mut cluster = Cluster::running(3).await;
    for is_disguised in [false, true] {
        let count = cluster.node(0).states[0].count();
        cluster.kill(1).await;
        let old = copy_of(&cluster, 1);
        cluster.start_one(1).await.unwrap();
        for i in 0..3 {
            cluster.propose(0, &format!("paid {i}")).await;
        }
        cluster.applied(0, count + 3).await;
        cluster.kill(1).await;
        put_back(&cluster, 1, &old);
        if is_disguised {
            disguise(&cluster.specs[1].dir);
        }
        cluster.start_one(1).await.unwrap();
        cluster.applied(0, count + 3).await;
        cluster.assert_equal(0);
        let healed = || cluster.node(1).consensus.doubt().is_none();
        until("it is as good as the others", healed).await;
        for node in cluster.running_nodes() {
            assert_eq!(*node.fatal.lock(), Vec::<String>::new());
        }
    }
    cluster.kill_all().await;
}

/// Node 1 is rolled back to its time as the sole voter, and runs alone before the others return.
#[tokio::test(flavor = "multi_thread")]
async fn a_sole_voter_that_ran_from_an_old_disk_stops_and_removes_no_node() {
    let mut cluster = Cluster::running(1).await;
    cluster.kill(0).await;
    let (old, alone) = (copy_of(&cluster, 0), cluster.members());
    cluster.start_one(0).await.unwrap();
    for id in [2, 3] {
        let dir = cluster.specs[0].dir.with_file_name(format!("node{id}"));
        cluster.specs.push(NodeSpec::new(id, dir).await);
        cluster.nodes.push(None);
        let (leader, new) = (cluster.leader(0).await, cluster.members().pop().unwrap());
        cluster
            .node(leader)
            .consensus
            .add_learner(new)
            .await
            .unwrap();
    }
    for slot in [1, 2] {
        cluster.start_one(slot).await.unwrap();
        cluster.node(slot).consensus.set_complete(true);
    }
    let all_vote = || {
        cluster
            .running_nodes()
            .all(|it| it.consensus.without_vote().is_empty())
    };
    cluster.propose(0, "paid").await;
    cluster.applied(0, 1).await;
    until("three vote", all_vote).await;
    cluster.kill_all().await;

    put_back(&cluster, 0, &old);
    disguise(&cluster.specs[0].dir);
    // Each start raises the generation, until the others no longer recognise the old disk.
    for _ in 0..8 {
        cluster.kill(0).await;
        let node = start(&cluster.specs[0], alone.clone(), cluster.timings).await;
        cluster.nodes[0] = Some(node.unwrap());
    }
    cluster.propose(0, "forked").await;
    cluster.start_one(1).await.unwrap();
    cluster.start_one(2).await.unwrap();
    let first = &cluster.node(0).consensus;
    let has_stopped = || {
        first
            .doubt()
            .is_some_and(|it| it.contains("has stopped serving"))
    };
    until("node 1 stops", has_stopped).await;
    assert!(first.propose(0, "more".into()).await.is_err());
    cluster.kill(0).await;
    cluster.propose(0, "after").await;
    cluster.applied(0, 2).await;
    assert_eq!(cluster.node(1).states[0].texts(), ["paid", "after"]);
    cluster.kill_all().await;
}

/// The copies are the only backup, and one of them is older than the others.
#[tokio::test(flavor = "multi_thread")]
async fn copies_of_all_disks_start_together() {
    for count in [1, 2, 3] {
        let mut cluster = Cluster::running(count).await;
        cluster.propose(0, "early").await;
        cluster.applied(0, 1).await;
        let first = copy_of(&cluster, 0);
        cluster.propose(0, "late").await;
        cluster.applied(0, 2).await;
        cluster.kill_all().await;
        let copies: Vec<_> = (1..cluster.specs.len())
            .map(|n| copy_of(&cluster, n))
            .collect();
        let is_alone = copies.is_empty();
        put_back(&cluster, 0, &first);
        for (copy, slot) in copies.iter().zip(1..) {
            put_back(&cluster, slot, copy);
        }
        cluster.start_all().await;
        cluster.propose(0, "and on").await;
        cluster.applied(0, if is_alone { 2 } else { 3 }).await;
        cluster.assert_equal(0);
        let healed = || {
            cluster
                .running_nodes()
                .all(|n| n.consensus.doubt().is_none())
        };
        until("all vote", healed).await;
        cluster.kill_all().await;
    }
}

/// Opens a stopped node's log. Each call starts a new segment.
pub(super) async fn stopped_log(cluster: &Cluster, slot: usize) -> Wal {
    let spec = &cluster.specs[slot];
    let config = config(
        spec.id,
        spec.dir.clone(),
        cluster.members(),
        cluster.timings,
    );
    let identity = Identity::load(&spec.dir).unwrap().unwrap();
    open_log(&config, &identity).await.unwrap()
}

/// Appends an entry that no other node has to a stopped node's log, as if the node had been killed
/// while leading.
async fn leave_tail(cluster: &Cluster, slot: usize, group: GroupId) {
    let wal = stopped_log(cluster, slot).await;
    let mut store = LogStore::new(wal.group(group), Arc::default());
    let last = store.end().1.unwrap();
    let entry = LogEntry {
        log_id: log_id(last.leader_id.term, last.index + 1),
        content: Content::Blank,
    };
    store.blocking_append([entry]).await.unwrap();
    wal.close();
}

/// No node can catch up in all groups until one of the groups has a leader.
#[tokio::test(flavor = "multi_thread")]
async fn disk_copies_start_together_although_each_is_ahead_in_a_different_group() {
    let mut cluster = Cluster::running(3).await;
    for group in 0..GROUPS {
        cluster.propose(group, "before").await;
        cluster.applied(group, 1).await;
    }
    cluster.kill_all().await;
    for (slot, group) in (0..GROUPS).enumerate() {
        leave_tail(&cluster, slot, group).await;
    }
    for slot in 0..3 {
        let copy = copy_of(&cluster, slot);
        put_back(&cluster, slot, &copy);
    }
    cluster.start_all().await;
    for group in 0..GROUPS {
        cluster.propose(group, "after").await;
        cluster.applied(group, 2).await;
        cluster.assert_equal(group);
    }
    let healed = || {
        let mut nodes = cluster.running_nodes();
        nodes.all(|node| node.consensus.doubt().is_none())
    };
    until("all vote", healed).await;
    cluster.kill_all().await;
}

fn newest_segment(dir: &Path) -> (fs::File, u64) {
    let files = fs::read_dir(dir.join("log")).unwrap();
    let files = files.map(|file| file.unwrap().path());
    let is_log = |path: &PathBuf| {
        path.file_name()
            .unwrap()
            .to_str()
            .unwrap()
            .starts_with("log-")
    };
    let newest = files.filter(is_log).max().unwrap();
    let bytes = fs::read(&newest).unwrap();
    let end = bytes.iter().rposition(|byte| *byte != 0).unwrap() as u64;
    let file = fs::OpenOptions::new().write(true).open(&newest).unwrap();
    (file, end + 1)
}

/// Leaves a torn write after the last frame.
fn tear(dir: &Path) {
    let (file, end) = newest_segment(dir);
    file.write_at(b"torn", end + 64).unwrap();
}

/// Removes the durable tail of the log, and the record that attests it.
fn lose_end(dir: &Path) {
    let (file, end) = newest_segment(dir);
    file.write_at(&[0; 200], end - 200).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_torn_log_tail_after_a_kill_does_not_prevent_a_restart() {
    let mut alone = Cluster::running(1).await;
    alone.propose(0, "before").await;
    alone.applied(0, 1).await;
    alone.kill_all().await;
    tear(&alone.specs[0].dir);
    alone.start_all().await;
    alone.propose(0, "after").await;
    alone.applied(0, 2).await;
    alone.kill_all().await;

    let mut cluster = Cluster::running(3).await;
    cluster.propose(0, "before").await;
    cluster.applied(0, 1).await;
    cluster.kill_all().await;
    tear(&cluster.specs[0].dir);
    tear(&cluster.specs[1].dir);
    cluster.start_one(0).await.unwrap();
    cluster.start_one(1).await.unwrap();
    cluster.propose(0, "the last two of three").await;
    cluster.applied(0, 2).await;
    cluster.kill_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_lost_acknowledged_entries_votes_only_when_it_has_them() {
    let mut cluster = Cluster::running(3).await;
    cluster.propose(0, &"before".repeat(100)).await;
    cluster.applied(0, 1).await;
    cluster.kill_all().await;
    lose_end(&cluster.specs[0].dir);
    cluster.start_one(1).await.unwrap();
    // The loss is remembered, though nothing is torn at the second start.
    for _ in 0..2 {
        cluster.start_one(0).await.unwrap();
        elections(&cluster).await;
        for node in cluster.running_nodes() {
            assert!(!node.consensus.status(0).leading, "it needs its vote");
        }
        assert!(cluster.node(0).consensus.doubt().is_some());
        cluster.kill(0).await;
    }
    cluster.start_one(2).await.unwrap();
    cluster.start_one(0).await.unwrap();
    cluster.propose(0, "after").await;
    cluster.applied(0, 2).await;
    cluster.assert_equal(0);
    let healed = || cluster.node(0).consensus.doubt().is_none();
    until("it is as good as the others", healed).await;
    cluster.kill(2).await;
    cluster.propose(0, "with its vote").await;
    cluster.applied(0, 3).await;
    cluster.kill_all().await;
}

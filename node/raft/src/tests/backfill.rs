//! History that a snapshot omits: remote reads and backfill.

use std::ops::{Range, RangeInclusive};
use std::time::Duration;

use bytes::Bytes;
use roomcast_proto::peer::AbsenceQuery;
use roomcast_testkit::wait::{ensure, eventually};

use super::transfer::left_behind;
use super::{Cluster, LIMIT, until};
use crate::{Part, ReadError, RetainedHistory};

/// Retains these entries in every group.
struct Wanted(Range<u64>);

impl RetainedHistory for Wanted {
    fn first(&self, _: u32) -> u64 {
        self.0.start
    }

    fn retained(&self, _: u32, indexes: RangeInclusive<u64>) -> Option<Vec<Part>> {
        let part = |index| Part {
            index,
            number: 0,
            bytes: u32::MAX,
        };
        let wanted = indexes.filter(|index| self.0.contains(index));
        Some(wanted.map(part).collect())
    }

    fn trim(&self, _: &Bytes, _: &[u32]) -> Option<Bytes> {
        None
    }
}

/// Deletes the entries of group 0 outside a range, as far as they fill whole files.
async fn keep(cluster: &Cluster, slot: usize, range: Range<u64>) {
    let consensus = &cluster.node(slot).consensus;
    let before = consensus.log_size().0;
    for _ in 0..4 {
        consensus.reclaim(Wanted(range.clone())).await.unwrap();
    }
    assert!(consensus.log_size().0 < before, "something went");
}

#[tokio::test(flavor = "multi_thread")]
async fn entries_missing_after_a_snapshot_are_read_from_peers_and_then_backfilled() {
    let mut cluster = Cluster::running(3).await;
    let behind = left_behind(&mut cluster, 100, 100_000).await;
    let commands = cluster.node((behind + 1) % 3).states[0]
        .commands
        .lock()
        .clone();
    let (first, last) = (commands[0].0, commands[100].0);
    let others = [(behind + 1) % 3, (behind + 2) % 3];
    // Each of the others has what the other lacks, and both lack the middle.
    keep(&cluster, others[0], 0..first + 40).await;
    keep(&cluster, others[1], first + 60..last).await;
    let index_of = |range: Range<usize>| -> (Vec<u64>, Vec<(u64, Bytes)>) {
        let some = commands[range].to_vec();
        (some.iter().map(|(index, _)| *index).collect(), some)
    };

    cluster.start_one(behind).await.unwrap();
    cluster.applied(0, 101).await;
    let node = cluster.node(behind);
    assert_ne!(*node.states[0].restored.lock(), 0);
    let begins = || node.consensus.status(0).first > last;
    until("its log begins behind the snapshot", begins).await;

    let (mut ends, mut exact) = index_of(20..30);
    let (late, late_exact) = index_of(80..90);
    ends.extend(late);
    exact.extend(late_exact);
    assert!(node.consensus.read(0, &ends).await.is_err());
    assert!(node.consensus.read_anywhere(0, &ends).await.unwrap() == exact);
    // Read page by page, as a backup does. Pages end in the middle of the remote entries.
    let (mut rest, mut read) = (ends.as_slice(), Vec::new());
    while !rest.is_empty() {
        let page = node.consensus.read_first(0, rest, 300_000).await.unwrap();
        rest = &rest[page.len()..];
        read.extend(page);
    }
    assert!(read == exact);
    let (middle, _) = index_of(44..47);
    let refused = node.consensus.read_anywhere(0, &middle).await.unwrap_err();
    assert!(matches!(refused, ReadError::Hole { .. }), "nobody has it");

    let (all, _) = index_of(10..101);
    let lacking = node.consensus.lacking(0, all.clone()).await.unwrap();
    let stored = node.consensus.backfill(0, &lacking).await.unwrap();
    let holes = node.consensus.lacking(0, all).await.unwrap();
    assert_eq!(lacking.len(), stored.entries + holes.len());
    let asked = |index: &u64| holes.contains(index);
    assert!(middle.iter().all(asked) && holes.len() < 50, "{holes:?}");
    assert_eq!(node.consensus.read(0, &ends).await.unwrap(), exact);

    // The entries are now local, so they survive a restart and the loss of the other nodes.
    for slot in others {
        cluster.kill(slot).await;
    }
    for _ in 0..2 {
        let consensus = &cluster.node(behind).consensus;
        assert!(consensus.read(0, &ends).await.unwrap() == exact);
        let again = consensus.backfill(0, &ends).await.unwrap();
        assert_eq!(again.entries, 0, "nobody answers");
        cluster.kill(behind).await;
        cluster.start_one(behind).await.unwrap();
    }
    cluster.kill_all().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_entry_is_absent_only_if_every_member_says_so() {
    let mut cluster = Cluster::running(3).await;
    let behind = left_behind(&mut cluster, 60, 100_000).await;
    let (asker, other) = ((behind + 1) % 3, (behind + 2) % 3);
    let index = |number: usize| cluster.node(asker).states[0].commands.lock()[number].0;
    let (own, remote, lost) = (index(5), index(20), index(35));
    keep(&cluster, asker, own..own + 1).await;
    keep(&cluster, other, remote..remote + 1).await;
    let consensus = cluster.node(asker).consensus.clone();
    let absent = || async {
        let round = consensus.absence(0, &[own, remote, lost, u64::MAX]).await;
        Vec::from_iter(round.confirmed_by(&round))
    };
    assert!(absent().await.is_empty(), "a member is silent");

    cluster.start_one(behind).await.unwrap();
    let responds = || async { ensure(absent().await == [lost], "other entries") };
    eventually(LIMIT, Duration::from_millis(100), responds).await;

    let state = consensus.member_state().unwrap();
    let confirms = async |applied, members: &[u64]| {
        let members = members.to_vec();
        let query = AbsenceQuery { applied, members };
        state
            .local
            .absent(state.group(0), &query, vec![lost])
            .await
            .is_ok()
    };
    assert!(confirms(lost, &[1, 2, 3]).await);
    assert!(!confirms(u64::MAX, &[1, 2, 3]).await, "the member lags");
    assert!(!confirms(lost, &[1, 2]).await, "a member was not asked");
    cluster.kill_all().await;
}

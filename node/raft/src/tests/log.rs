//! Reads from the log store. Crash recovery is tested in [`roomcast_wal`].

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use futures_util::FutureExt;
use openraft::RaftLogReader;
use openraft::storage::{IOFlushed, RaftLogStorage, RaftLogStorageExt};
use roomcast_wal::Wal;

use crate::divergence::Divergence;
use crate::settings::{ENTRY_BYTES_MAX, PAGE_BYTES};
use crate::storage::log_store::LogStore;
use crate::types::{Content, LeaderId, LogEntry, RaftMembership, Vote, log_id};

fn open(dir: &std::path::Path) -> Wal {
    let fatal = Arc::new(|message: &str| panic!("{message}"));
    let options = roomcast_wal::Options {
        groups: 1,
        owner: 1,
        reserve_bytes: 0,
        segment_bytes: 1 << 20,
        cache_bytes: 1 << 20,
    };
    Wal::open(dir, options, fatal).unwrap()
}

fn entry(term: u64, index: u64) -> LogEntry {
    LogEntry {
        log_id: log_id(term, index),
        content: Content::Command(Bytes::from_static(b"x")),
    }
}

/// A snapshot was installed, but the log is not purged yet and has an uncommitted tail.
#[tokio::test]
async fn an_uncommitted_tail_is_never_mistaken_for_the_entries_of_a_snapshot() {
    let dir = tempfile::tempdir().unwrap();
    let wal = open(dir.path());
    let mut store = LogStore::new(wal.group(0), Arc::default());
    store
        .blocking_append((0..6).map(|n| entry(5, n)))
        .await
        .unwrap();
    store.save_committed(Some(log_id(5, 3))).await.unwrap();
    assert_eq!((store.settled(3), store.settled(5)), (3, 5));
    assert_eq!(store.settled(40), 3);
    assert_eq!(store.lacking(&[3, 4, 5, 40], 40), [4, 5, 40]);
    // The snapshot has an earlier term than the tail.
    store.purge(log_id(4, 40)).await.unwrap();
    assert_eq!(store.settled(40), 40);
    assert_eq!(store.lacking(&[3, 4, 5, 40], 40), [4, 5, 40]);
    store.blocking_append([entry(5, 41)]).await.unwrap();
}

#[tokio::test]
async fn pages_end_at_their_byte_budget_and_never_before_one_entry() {
    let dir = tempfile::tempdir().unwrap();
    let wal = open(dir.path());
    let mut store = LogStore::new(wal.group(0), Arc::default());
    let large = |index, bytes| LogEntry {
        log_id: log_id(1, index),
        content: Content::Command(Bytes::from(vec![7; bytes])),
    };
    let half = PAGE_BYTES / 2;
    let log = vec![
        large(0, half),
        large(1, half),
        large(2, 9),
        large(3, ENTRY_BYTES_MAX),
    ];
    store.blocking_append(log).await.unwrap();
    let mut pages = Vec::new();
    let mut from = 0;
    while from < 4 {
        let page = store.limited_get_log_entries(from, 4).await.unwrap();
        from += page.len() as u64;
        pages.push(page.len());
    }
    assert_eq!(pages, [2, 1, 1]);
}

#[tokio::test(start_paused = true)]
async fn a_page_for_a_follower_is_not_empty_if_its_first_entry_is_damaged() {
    let dir = tempfile::tempdir().unwrap();
    let wal = open(dir.path());
    wal.set_cache_bytes(0);
    let mut store = LogStore::new(wal.group(0), Arc::default());
    for index in 0..3 {
        let content = Content::Command(format!("<command {index}>").into());
        let log_id = log_id(4, index);
        let appended = store.append([LogEntry { log_id, content }], IOFlushed::noop());
        appended.await.unwrap();
        wal.sync().unwrap();
    }
    super::repair::damage_in(dir.path(), 0);
    let page = store.limited_get_log_entries(0, 3).await.unwrap();
    assert!(page.len() == 1 && page[0].content == Content::Unread);
    assert_eq!(page[0].log_id, log_id(4, 0));
}

#[tokio::test]
async fn a_sole_voter_stores_its_first_joint_membership_before_it_sends_it() {
    let dir = tempfile::tempdir().unwrap();
    let wal = open(dir.path());
    let mut store = LogStore::new(wal.group(0), Arc::default());
    let configs = vec![BTreeSet::from([1]), BTreeSet::from([1, 2, 3])];
    let joint = Arc::new(RaftMembership::new_with_defaults(configs, []));
    for index in 0..20 {
        let entry = LogEntry {
            log_id: log_id(1, index),
            content: Content::Membership(Arc::clone(&joint)),
        };
        store.append([entry], IOFlushed::noop()).await.unwrap();
        let page = store.limited_get_log_entries(index, index + 1).await;
        assert_eq!(page.unwrap().len(), 1);
        assert!(store.flushed().now_or_never().is_some());
    }
}

/// A crash during a snapshot install leaves an uncommitted tail with a later term.
#[tokio::test]
async fn a_log_that_ends_before_a_snapshot_restarts_after_the_snapshot() {
    let dir = tempfile::tempdir().unwrap();
    let wal = open(dir.path());
    let mut store = LogStore::new(wal.group(0), Arc::default());
    store
        .blocking_append((0..6).map(|n| entry(5, n)))
        .await
        .unwrap();
    store.start_after(None).await.unwrap();
    store.start_after(Some(log_id(5, 4))).await.unwrap();
    assert_eq!(store.first(), 0, "it is in the log");
    store.start_after(Some(log_id(4, 40))).await.unwrap();
    assert_eq!(store.first(), 41);
    store.blocking_append([entry(6, 41)]).await.unwrap();
}

/// A node with an old disk has voted twice in a term.
#[tokio::test]
async fn a_second_leader_of_a_term_is_not_followed() {
    let vote = |term, voted_for, committed| Vote {
        leader_id: LeaderId { term, voted_for },
        committed,
    };
    let dir = tempfile::tempdir().unwrap();
    let wal = open(dir.path());
    let divergence = Arc::<Divergence>::default();
    let mut store = LogStore::new(wal.group(0), divergence.clone());
    assert!(store.may_follow(&vote(4, 3, true)), "nothing is here");
    store.blocking_append([entry(3, 0)]).await.unwrap();
    store.save_vote(&vote(4, 1, false)).await.unwrap();
    assert!(
        store.may_follow(&vote(4, 3, true)),
        "node 1 was not elected"
    );
    store.blocking_append([entry(4, 1)]).await.unwrap();
    for allowed in [vote(4, 1, true), vote(5, 3, true), vote(4, 3, false)] {
        assert!(store.may_follow(&allowed), "{allowed}");
    }
    assert!(!divergence.has_diverged());
    assert!(!store.may_follow(&vote(4, 3, true)));
    assert!(
        divergence.has_diverged(),
        "this node has what the others forgot"
    );
}

#[tokio::test]
async fn overwriting_an_applied_entry_is_detected_as_divergence() {
    let dir = tempfile::tempdir().unwrap();
    let wal = open(dir.path());
    let divergence = Arc::<Divergence>::default();
    divergence.applied.store(3, Ordering::Release);
    let mut store = LogStore::new(wal.group(0), divergence.clone());
    store
        .blocking_append((0..6).map(|n| entry(5, n)))
        .await
        .unwrap();
    store.truncate_after(Some(log_id(5, 3))).await.unwrap();
    assert!(!divergence.has_diverged(), "nobody had committed it");
    store.truncate_after(Some(log_id(5, 2))).await.unwrap();
    assert!(divergence.has_diverged());
    let divergence = Arc::<Divergence>::default();
    let mut store = LogStore::new(wal.group(0), divergence.clone());
    store.start_after(Some(log_id(4, 2))).await.unwrap();
    assert!(divergence.has_diverged(), "a snapshot of what was replaced");
}

#[tokio::test]
async fn a_page_of_commands_skips_missing_entries_and_reports_where_to_continue() {
    let dir = tempfile::tempdir().unwrap();
    let wal = open(dir.path());
    let mut store = LogStore::new(wal.group(0), Arc::default());
    let log = [(0, 3), (1, 10), (2, 10)].map(|(index, bytes)| LogEntry {
        log_id: log_id(1, index),
        content: Content::Command(Bytes::from(vec![7; bytes])),
    });
    store.blocking_append(log).await.unwrap();
    assert!(store.are_cached(&[0, 2]) && !store.are_cached(&[0, 9]));
    let indexes = [0, 8, 1, 2, 9];
    for (bytes_max, count, examined) in [
        (0, 1, 1),
        (5, 1, 1),
        (6, 1, 2),
        (12, 1, 2),
        (13, 2, 3),
        (22, 2, 3),
        (23, 3, 4),
        (33, 3, 5),
    ] {
        let (page, next) = store.present_commands(&indexes, bytes_max).unwrap();
        let found = page.iter().map(|entry| entry.log_id.index);
        assert!(found.eq(0_u64..count), "{bytes_max}");
        assert_eq!(next, examined, "{bytes_max}");
    }
}

//! openraft's log storage on top of [`roomcast_wal`].
//!
//! An append is acknowledged after fdatasync. A vote is durable before `save_vote` returns.

use std::fmt::Debug;
use std::io;
use std::ops::{Bound, RangeBounds};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use futures_util::{Stream, TryStreamExt, stream};
use openraft::storage::{IOFlushed, RaftLogStorage};
use openraft::{LogState, OptionalSend, RaftLogReader};
use prost::Message;
use roomcast_platform::edge::is_planted;
use roomcast_platform::probe;
use roomcast_proto::peer as pb;
use roomcast_wal::{EntryId, GroupLog, OnDurable, Record, SavedVote};
use tokio::sync::{oneshot, watch};

use crate::api::ReadError;
use crate::convert::{membership_from_wire, membership_to_wire};
use crate::divergence::Divergence;
use crate::settings::{ENTRY_BYTES_MAX, PAGE_BYTES, PAGE_ENTRY_COUNT_MAX, SUBSTITUTE_WAIT};
use crate::storage::blocking::blocking;
use crate::storage::unreadable::Unreadable;
use crate::types::{Content, LeaderId, LogEntry, LogId, NO_NODE, TypeConfig, Vote, log_id};

/// The kind of a record without a payload: a new leader's first entry.
const KIND_BLANK: u8 = 0;
/// The kind of a record with an encoded command.
const KIND_COMMAND: u8 = 1;
/// The kind of a record with an encoded membership.
const KIND_MEMBERSHIP: u8 = 2;

/// A group's log; clones share it.
#[derive(Clone)]
pub(crate) struct LogStore {
    pub(crate) log: GroupLog,
    pub(crate) unreadable: Unreadable,
    /// Notified when a leader replaces applied entries.
    pub(crate) divergence: Arc<Divergence>,
    /// The number of appends that were started.
    started_appends: Arc<AtomicU64>,
    /// The number of appends that the disk has finished.
    finished_appends: watch::Sender<u64>,
    /// Notified after a vote was saved.
    votes: watch::Sender<()>,
    /// The size of the pages of [`Self::read_page`].
    pub(crate) page_bytes: usize,
}

impl LogStore {
    /// Wraps a group's part of the node's log.
    pub(crate) fn new(log: GroupLog, divergence: Arc<Divergence>) -> Self {
        Self {
            log,
            unreadable: Unreadable::default(),
            divergence,
            started_appends: Arc::default(),
            finished_appends: watch::Sender::new(0),
            votes: watch::Sender::new(()),
            page_bytes: PAGE_BYTES,
        }
    }

    /// Completes after the disk has finished the appends that were started before this call.
    pub(crate) fn flushed(&self) -> impl Future<Output = ()> + use<> {
        let started = self.started_appends.load(Ordering::Relaxed);
        let mut finished = self.finished_appends.subscribe();
        async move { drop(finished.wait_for(|finished| *finished >= started).await) }
    }

    /// Subscribes to changes of the vote, which include every change of the leader.
    pub(crate) fn vote_changes(&self) -> watch::Receiver<()> {
        self.votes.subscribe()
    }

    /// The term of the saved vote, and the last entry.
    pub(crate) fn end(&self) -> (u64, Option<LogId>) {
        let marks = self.log.marks();
        let term = marks.vote.map_or(0, |vote| vote.term);
        (term, marks.last.map(to_log_id))
    }

    /// Whether this node may follow a leader. It may not if another node led in the same term.
    ///
    /// That happens when a node with an old disk has voted twice, and the other nodes have lost
    /// what the first leader acknowledged. openraft assumes that this is impossible, and would
    /// panic or mix the two logs.
    pub(crate) fn may_follow(&self, vote: &Vote) -> bool {
        let marks = self.log.marks();
        let (Some(saved), Some(last)) = (marks.vote, marks.last) else {
            return true;
        };
        let term = vote.leader_id.term;
        // A node saves its vote for a term's leader before it stores an entry of that term.
        // After a repair, it may no longer know which node that was.
        let other = saved.term == term
            && last.term == term
            && ![NO_NODE, vote.leader_id.voted_for].contains(&saved.voted_for);
        if vote.committed && other && !self.divergence.has_diverged() {
            self.divergence.mark_diverged(self.log.id(), last.index);
        }
        !(vote.committed && other)
    }

    /// Purges a log that ends before the snapshot, so that it continues after the snapshot.
    ///
    /// A crash during an install leaves such a log. openraft compares terms first, and would
    /// mistake a tail with a later term for the newer end.
    pub(crate) async fn start_after(&mut self, snapshot: Option<LogId>) -> io::Result<()> {
        let Some(snapshot) = snapshot else {
            return Ok(());
        };
        if self.next() <= snapshot.index {
            return self.purge(snapshot).await;
        }
        if let Some(term) = self.log.term(snapshot.index)
            && term != snapshot.leader_id.term
            && self.log.marks().purged != Some(from_log_id(&snapshot))
        {
            self.divergence.mark_diverged(self.log.id(), snapshot.index);
        }
        Ok(())
    }

    /// The first index that Raft has not purged. Earlier entries may still exist as history.
    pub(crate) fn first(&self) -> u64 {
        self.log.marks().first()
    }

    /// Whether these entries can be read without blocking.
    pub(crate) fn are_cached(&self, indexes: &[u64]) -> bool {
        indexes.iter().all(|index| self.log.is_cached(*index))
    }

    /// Reads those of the commands that are present, in the requested order, up to `bytes_max` but
    /// at least one. Also returns how many indexes were examined. Blocks.
    pub(crate) fn present_commands(
        &self,
        indexes: &[u64],
        bytes_max: usize,
    ) -> io::Result<(Vec<LogEntry>, usize)> {
        let mut found: Vec<LogEntry> = Vec::new();
        let mut bytes = 0;
        for (at, &index) in indexes.iter().enumerate() {
            let Some(entry) = self.entry(index)? else {
                continue;
            };
            if let Content::Command(command) = &entry.content {
                bytes += command.len();
                if bytes > bytes_max && !found.is_empty() {
                    return Ok((found, at));
                }
                // Do not read the next entry if one of this size would be discarded.
                let is_full = bytes + command.len() > bytes_max;
                found.push(entry);
                if is_full {
                    return Ok((found, at + 1));
                }
            }
        }
        Ok((found, indexes.len()))
    }

    /// Returns the indexes that the log lacks, given the last applied index.
    pub(crate) fn lacking(&self, indexes: &[u64], applied: u64) -> Vec<u64> {
        let settled = self.settled(applied);
        let (here, later) = indexes.split_at(indexes.partition_point(|index| *index <= settled));
        [&self.log.lacking(here), later].concat()
    }

    /// Returns the index up to which the log holds only applied entries.
    ///
    /// This is below `applied` between a snapshot install and the following purge, when the log may
    /// still end with uncommitted entries of a former leader.
    pub(crate) fn settled(&self, applied: u64) -> u64 {
        let marks = self.log.marks();
        let index = |id: Option<EntryId>| id.map_or(0, |id| id.index);
        if index(marks.last) >= applied {
            return applied;
        }
        index(marks.committed).max(index(marks.purged))
    }

    /// Reads commands in the requested order. The caller must request only applied entries. Blocks
    /// if they are not cached.
    pub(crate) fn commands(&self, indexes: &[u64]) -> Result<Vec<(u64, Bytes)>, ReadError> {
        let mut commands = Vec::with_capacity(indexes.len());
        for &index in indexes {
            let entry = self.entry(index)?;
            match entry.map(|entry| entry.content) {
                Some(Content::Command(command)) => commands.push((index, command)),
                None if index < self.next() => {
                    return Err(ReadError::Hole {
                        first: self.first(),
                    });
                }
                _ => return Err(ReadError::NotACommand { index }),
            }
        }
        Ok(commands)
    }

    /// Reads an entry, if it is present and intact. Blocks if it is not cached.
    pub(crate) fn entry(&self, index: u64) -> io::Result<Option<LogEntry>> {
        self.log.read(index)?.map(to_entry).transpose()
    }

    /// The index after the last entry.
    fn next(&self) -> u64 {
        self.log.marks().next()
    }

    /// Makes a change and waits until it is on stable storage.
    async fn durably(&self, change: impl FnOnce(OnDurable) -> io::Result<()>) -> io::Result<()> {
        let (done, wait) = oneshot::channel();
        // The caller stops waiting only when the node shuts down.
        change(Box::new(|result| drop(done.send(result))))?;
        let closed = |_| io::Error::new(io::ErrorKind::NotConnected, "the log is closed");
        wait.await.map_err(closed)?
    }

    /// Reads one page from the start of a range: at least one entry if there is any. The page ends
    /// at `PAGE_ENTRY_COUNT_MAX` entries, or with the entry that reaches `bytes_soft`.
    fn page(&self, from: u64, to: u64, bytes_soft: usize) -> io::Result<Vec<LogEntry>> {
        let mut page = Vec::new();
        let mut bytes = 0;
        for index in from..to.min(from.saturating_add(PAGE_ENTRY_COUNT_MAX)) {
            let Some(entry) = self.entry(index)? else {
                break;
            };
            bytes += entry.content.command_bytes();
            if bytes > ENTRY_BYTES_MAX && !page.is_empty() {
                break;
            }
            page.push(entry);
            if bytes >= bytes_soft {
                break;
            }
        }
        // An entry that was purged in the meantime may have been trimmed, and is unusable for Raft.
        if from < self.first() {
            page.clear();
        }
        Ok(page)
    }

    /// Whether Raft may read this entry.
    pub(crate) fn holds(&self, index: u64) -> bool {
        (self.first()..self.next()).contains(&index)
    }

    /// Reads one page, on a blocking thread if it is not cached. If its first entry is damaged,
    /// this waits for another replica's copy. The page is empty if none arrives in time.
    pub(crate) async fn read_page(&self, from: u64, to: u64) -> io::Result<Vec<LogEntry>> {
        // Apply always ends with a request for an empty range, which must not wake another thread.
        if from >= to || self.log.is_cached(from) {
            return self.page(from, to, self.page_bytes);
        }
        let page = self.read_intact(from, to).await?;
        let is_damaged = page.is_empty() && self.holds(from);
        match is_damaged && self.unreadable.wait_for(from, SUBSTITUTE_WAIT).await {
            true => self.read_intact(from, to).await,
            false => Ok(page),
        }
    }

    /// Reads one page on a blocking thread. The page ends before a damaged entry.
    pub(crate) async fn read_intact(&self, from: u64, to: u64) -> io::Result<Vec<LogEntry>> {
        let store = self.clone();
        blocking(move || store.page(from, to, store.page_bytes)).await
    }

    /// Reads the stored entries of a range. At a restart, openraft requests them by count, so the
    /// commands after the first page are left for the state machine to read.
    fn stored(&self, from: u64, to: u64) -> io::Result<Vec<LogEntry>> {
        // openraft expects the stored entries, even if they start later than the range.
        let indexes = from.max(self.first())..to.min(self.next());
        let (mut entries, mut bytes) = (Vec::new(), 0);
        for index in indexes {
            match self.entry(index)? {
                Some(entry) if bytes >= PAGE_BYTES => entries.push(without_command(entry)),
                Some(entry) => {
                    bytes += entry.content.command_bytes();
                    entries.push(entry);
                }
                // The entry precedes the log, or was purged or truncated in the meantime.
                None if !self.holds(index) => {}
                None if entries.is_empty() && self.log.lacking(&[index]) == [index] => {}
                None => return Err(missing(index)),
            }
        }
        let first = self.first();
        entries.retain(|entry| entry.log_id.index >= first);
        Ok(entries)
    }
}

/// Converts a range to an inclusive start and an exclusive end.
fn bounds<RB: RangeBounds<u64>>(range: &RB) -> (u64, u64) {
    let from = match range.start_bound() {
        Bound::Included(from) => *from,
        Bound::Excluded(before) => before.saturating_add(1),
        Bound::Unbounded => 0,
    };
    let to = match range.end_bound() {
        Bound::Included(last) => last.saturating_add(1),
        Bound::Excluded(to) => *to,
        Bound::Unbounded => u64::MAX,
    };
    (from, to)
}

fn without_command(mut entry: LogEntry) -> LogEntry {
    if let Content::Command(_) = entry.content {
        entry.content = Content::Unread;
    }
    entry
}

pub(crate) fn missing(index: u64) -> io::Error {
    io::Error::other(format!(
        "entry {index} is missing from the log, or is damaged"
    ))
}

fn to_entry(record: Record) -> io::Result<LogEntry> {
    let damaged = |what: String| io::Error::new(io::ErrorKind::InvalidData, what);
    let content = match record.kind {
        KIND_BLANK => Content::Blank,
        KIND_COMMAND => Content::Command(record.payload),
        KIND_MEMBERSHIP => {
            let wire =
                pb::Membership::decode(record.payload).map_err(|e| damaged(e.to_string()))?;
            let membership = membership_from_wire(wire).map_err(|e| damaged(e.to_string()))?;
            Content::Membership(membership.into())
        }
        kind => return Err(damaged(format!("unknown entry kind {kind}"))),
    };
    Ok(LogEntry {
        log_id: log_id(record.id.term, record.id.index),
        content,
    })
}

pub(crate) fn to_record(entry: LogEntry) -> Record {
    let (kind, payload) = match entry.content {
        Content::Blank => (KIND_BLANK, Bytes::new()),
        Content::Unread => unreachable!("an unread entry is neither sent nor stored"),
        Content::Command(command) => (KIND_COMMAND, command),
        Content::Membership(membership) => (
            KIND_MEMBERSHIP,
            membership_to_wire(&membership).encode_to_vec().into(),
        ),
    };
    Record {
        id: from_log_id(&entry.log_id),
        kind,
        payload,
    }
}

pub(crate) fn to_log_id(id: EntryId) -> LogId {
    log_id(id.term, id.index)
}

pub(crate) fn from_log_id(id: &LogId) -> EntryId {
    EntryId {
        term: id.leader_id.term,
        index: id.index,
    }
}

impl RaftLogReader<TypeConfig> for LogStore {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> io::Result<Vec<LogEntry>> {
        let (from, to) = bounds(&range);
        if self.log.is_cached(from) {
            return self.stored(from, to);
        }
        let store = self.clone();
        blocking(move || store.stored(from, to)).await
    }

    /// Streams entries to apply, without their commands: openraft collects the stream, and the
    /// range may be the whole log. A missing entry is an error, since skipping it would corrupt the
    /// state.
    async fn entries_stream<RB>(
        &mut self,
        range: RB,
    ) -> impl Stream<Item = io::Result<LogEntry>> + OptionalSend
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let (store, (from, to)) = (self.clone(), bounds(&range));
        let to = to.min(self.next());
        let pages = stream::try_unfold(from, move |from| {
            let store = store.clone();
            async move {
                let page = store.read_page(from, to).await?;
                if page.is_empty() && from < to {
                    return Err(missing(from));
                }
                let next = from + page.len() as u64;
                let more = !page.is_empty();
                let entries = page.into_iter().map(without_command).map(Ok);
                Ok(more.then(|| (stream::iter(entries), next)))
            }
        });
        Box::pin(pages.try_flatten())
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        Ok(self.log.marks().vote.map(|vote| Vote {
            leader_id: LeaderId {
                term: vote.term,
                voted_for: vote.voted_for,
            },
            committed: vote.committed,
        }))
    }

    /// Reads one page for a follower. Only this keeps an append below the maximum size of a peer
    /// message.
    ///
    /// A damaged first entry is returned without its content, and ends the follower's stream.
    /// openraft forbids an empty page, stops at an error, and purges nothing while a read waits.
    async fn limited_get_log_entries(&mut self, from: u64, to: u64) -> io::Result<Vec<LogEntry>> {
        let mut page = self.read_page(from, to).await?;
        if page.is_empty() && from < to && self.holds(from) {
            page.extend(self.log.term(from).map(|term| LogEntry {
                log_id: log_id(term, from),
                content: Content::Unread,
            }));
        }
        // A sole voter that lost this entry in a crash would learn of it from its peers. It would
        // then take its disk for an old copy, and start a new epoch.
        let ends_sole_voter = |entry: &LogEntry| match &entry.content {
            Content::Membership(membership) => {
                let committed = self.log.marks().committed;
                matches!(&membership.get_joint_config()[..], [old, _] if old.len() == 1)
                    && committed.is_none_or(|committed| committed.index < entry.log_id.index)
            }
            _ => false,
        };
        if page.iter().any(ends_sole_voter) {
            self.flushed().await;
        }
        Ok(page)
    }
}

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<TypeConfig>> {
        let marks = self.log.marks();
        Ok(LogState {
            last_purged_log_id: marks.purged.map(to_log_id),
            last_log_id: marks.last.map(to_log_id),
        })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        let vote = SavedVote {
            term: vote.leader_id.term,
            voted_for: vote.leader_id.voted_for,
            committed: vote.committed,
        };
        if is_planted("granted-vote-not-stored") && !vote.committed {
            return Ok(());
        }
        self.durably(|done| self.log.save_vote(vote, done)).await?;
        self.votes.send_replace(());
        Ok(())
    }

    /// Does not wait for the disk. The mark lets a restarted node apply entries without a leader,
    /// and tells `roomcast recover` which entries are committed.
    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        match committed.as_ref().map(from_log_id) {
            Some(committed) => self.log.save_committed(committed),
            None => Ok(()),
        }
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        let marks = self.log.marks();
        Ok(marks.committed.min(marks.last).map(to_log_id))
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<TypeConfig>) -> io::Result<()>
    where
        I: IntoIterator<Item = LogEntry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let records = entries.into_iter().map(to_record).collect();
        if is_planted("acknowledge-before-fsync") {
            callback.io_completed(Ok(()));
            return self.log.append(records, Box::new(drop));
        }
        self.started_appends.fetch_add(1, Ordering::Relaxed);
        let finished = self.finished_appends.clone();
        let done = move |result| {
            finished.send_modify(|count| *count += 1);
            callback.io_completed(result);
        };
        self.log.append(records, Box::new(done))
    }

    /// Waits for the disk, so that a crash cannot bring back a conflicting tail after a later
    /// snapshot install. Truncation is rare.
    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        let from = last.as_ref().map_or(0, |last| last.index + 1);
        if from >= self.next() {
            return Ok(());
        }
        probe!("log truncated by a new leader");
        let applied = self.divergence.applied.load(Ordering::Acquire);
        if applied > 0 && from <= applied {
            self.divergence.mark_diverged(self.log.id(), from);
        }
        self.durably(|done| self.log.truncate(from, done)).await
    }

    /// Only moves the start of the log. History stays until [`roomcast_wal::Wal::reclaim`].
    ///
    /// The group's core waits for this call, and sends or answers no heartbeat meanwhile. A purge
    /// within the log therefore does not wait for the disk: losing it only leaves a longer log.
    async fn purge(&mut self, upto: LogId) -> io::Result<()> {
        if upto.index < self.next() && self.log.term(upto.index) == Some(upto.leader_id.term) {
            return self.log.purge(from_log_id(&upto), Box::new(drop));
        }
        self.durably(|done| self.log.purge(from_log_id(&upto), done))
            .await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_round_trip_through_records() {
        for content in [Content::Blank, Content::Command(Bytes::from_static(b"abc"))] {
            let entry = LogEntry {
                log_id: log_id(3, 7),
                content,
            };
            let record = to_record(entry.clone());
            let back = to_entry(record.clone()).unwrap();
            assert_eq!(back.log_id, entry.log_id);
            assert!(back.content == entry.content);
            assert!(to_entry(Record { kind: 9, ..record }).is_err());
        }
    }
}

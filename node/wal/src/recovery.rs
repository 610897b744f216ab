//! Replays and verifies the log at startup.
//!
//! A torn end of the newest segment is truncated. Damaged bytes are skipped and reported, and the
//! entries in them become holes. A missing file, or valid frames that contradict each other, are
//! an error.
//!
//! Each batch starts with the amount of data that was durable before it, which distinguishes damage
//! from a torn end. Otherwise a damaged file would look like a crash, and acknowledged events would
//! disappear.
//!
//! The newest segment is synced, dropped from the page cache, and only then read. A killed process
//! leaves its unsynced writes readable. So does a failed sync, and no later sync writes them. A
//! power loss would remove such writes from the middle of the log. The other files were synced
//! before the log referred to them.
//!
//! A missing file, a file of another node and contradictory frames indicate an incomplete copy or a
//! bug, which a repair would hide. The exception is a log that has lost its synced end, which may
//! have recorded purges and deletions. It uses the files that are present, and its snapshots must
//! cover the missing entries.

use std::collections::BTreeSet;
use std::io;

use bytes::BytesMut;
use roomcast_platform::edge::is_planted;
use roomcast_types::limits::COUNTER_MAX;

use super::RECOVERY_ADVICE;
use super::catalog::Catalog;
use super::damage::DamagedFiles;
use super::disk::Disk;
use super::frame::{Frame, HEADER_BYTES, Header, Kind, Position};
use super::gap::Gap;
use super::index::{EntryId, Index, Marks, SavedVote, Slot};
use super::options::Options;
use super::segment::{End, SEALED, Scanned, SegmentError, SegmentReader, UNFINISHED};
use super::segment_id::SegmentId;
use super::sync_marker::{COPY_NAME, SyncMarker};
use super::tail::decode_marks;

/// An error from opening a log.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// An I/O error in the log's directory.
    #[error("{0}")]
    Disk(io::Error),
    /// A segment cannot be used.
    #[error(transparent)]
    Segment(#[from] SegmentError),
    /// A file that belongs to the log is missing.
    #[error("{file} is missing, so this node's log is incomplete. {RECOVERY_ADVICE}")]
    Missing {
        /// The file name.
        file: String,
    },
    /// An entry that Raft has not purged is missing.
    #[error(
        "entry {index} of group {group} is missing, so this node's log is incomplete. \
         {RECOVERY_ADVICE}"
    )]
    MissingEntry {
        /// The entry's group.
        group: usize,
        /// The entry's index.
        index: u64,
    },
    /// A group's entries do not end with its last entry.
    #[error(
        "the entries of group {group} contradict its last index, so this node's log cannot be \
         trusted. {RECOVERY_ADVICE}"
    )]
    Inconsistent {
        /// The group.
        group: usize,
    },
}

/// The state recovered from disk.
pub(super) struct Recovered {
    /// The index of each group.
    pub(super) groups: Vec<Index>,
    /// The segments that belong to the log, including `next`.
    pub(super) segments: BTreeSet<SegmentId>,
    /// The new segment in which writing continues.
    pub(super) next: SegmentId,
    /// The contents of the sealed segments.
    pub(super) catalog: Catalog,
    pub(super) damaged: DamagedFiles,
}

/// Recovers the log from disk. Afterwards every existing segment is sealed.
pub(super) fn recover(
    disk: &dyn Disk,
    options: &Options,
    sync_marker: &SyncMarker,
) -> Result<Recovered, OpenError> {
    let mut present = BTreeSet::new();
    for name in disk.list().map_err(OpenError::Disk)? {
        match SegmentId::of(&name) {
            Some(id) => drop(present.insert(id)),
            None if name == COPY_NAME => {}
            None if name.ends_with(UNFINISHED) => disk.remove(&name).map_err(OpenError::Disk)?,
            None => {}
        }
    }
    let newest = present.iter().rev().find(|id| !id.is_archive()).copied();
    if let Some(newest) = newest {
        sync_and_uncache(disk, newest).map_err(|source| SegmentError::Io {
            file: newest.name(),
            source,
        })?;
    }
    let durable = newest.map_or(0, |id| sync_marker.durable_offset(id));
    let segments = match live_segments(disk, options, newest, durable, &present) {
        // The lost frames may have recorded the deletion.
        Err(OpenError::Missing { file }) if has_lost_end(disk, options, newest, sync_marker)? => {
            tracing::warn!(
                file,
                "the log has lost its end; a missing file counts as deleted"
            );
            present.clone()
        }
        listed => listed?,
    };
    let mut replay = Replay {
        disk,
        options,
        sync_marker,
        groups: (0..options.groups).map(|_| Index::default()).collect(),
        catalog: Catalog::default(),
        next: newest.map_or(SegmentId(0), SegmentId::next),
        before: None,
        early_checkpoint: None,
        gaps: vec![Gap::default(); options.groups as usize],
        damaged: DamagedFiles::default(),
    };
    for id in segments.iter().filter(|id| !id.is_archive()) {
        replay.log_segment(*id, if Some(*id) == newest { durable } else { SEALED })?;
    }
    for id in segments.iter().filter(|id| id.is_archive()) {
        replay.archive(*id)?;
    }
    replay.check()?;
    replay.record_damage().map_err(OpenError::Disk)?;
    // Delete only after verification, so that a corrupt segment list cannot cause data loss.
    remove(disk, present.difference(&segments)).map_err(OpenError::Disk)?;
    let next = replay.next;
    Ok(Recovered {
        groups: replay.groups,
        segments: segments.into_iter().chain([next]).collect(),
        next,
        catalog: replay.catalog,
        damaged: replay.damaged,
    })
}

/// Makes later reads of a segment return only durable bytes.
fn sync_and_uncache(disk: &dyn Disk, id: SegmentId) -> io::Result<()> {
    let file = disk.open(&id.name())?;
    file.sync()?;
    if !is_planted("restart-trusts-page-cache") {
        file.uncache(0, 0);
    }
    Ok(())
}

/// Whether synced frames are missing at the end of the newest segment, or were at an earlier start.
fn has_lost_end(
    disk: &dyn Disk,
    options: &Options,
    newest: Option<SegmentId>,
    sync_marker: &SyncMarker,
) -> Result<bool, OpenError> {
    let Some(newest) = newest else {
        return Ok(false);
    };
    let durable = sync_marker.durable_offset(newest);
    let mut reader = SegmentReader::open(disk, newest, options.owner)?;
    while !matches!(reader.scan(durable)?, Scanned::End(_)) {}
    Ok(reader.position().offset < durable || sync_marker.has_recorded_loss())
}

/// Deletes files that an interrupted deletion or an unfinished archive left behind.
fn remove<'a>(
    disk: &dyn Disk,
    mut leftovers: impl Iterator<Item = &'a SegmentId>,
) -> io::Result<()> {
    leftovers.try_for_each(|id| disk.remove(&id.name()))?;
    disk.sync_names()
}

/// Returns the segments that belong to the log, and checks that all are present.
fn live_segments(
    disk: &dyn Disk,
    options: &Options,
    newest: Option<SegmentId>,
    durable: u32,
    present: &BTreeSet<SegmentId>,
) -> Result<BTreeSet<SegmentId>, OpenError> {
    let Some(newest) = newest else {
        return match present.first() {
            // Only archives exist, so the log itself is lost.
            Some(_) => Err(OpenError::Missing {
                file: SegmentId(0).name(),
            }),
            None => Ok(BTreeSet::new()),
        };
    };
    // A segment has no list if the node crashed before its first write. Every start creates a
    // segment, so any number of them in a row can lack one.
    let mut live_segments = BTreeSet::new();
    for id in (0..=newest.0).rev().map(SegmentId) {
        live_segments.insert(id);
        if !present.contains(&id) {
            break;
        }
        let durable = if id == newest { durable } else { SEALED };
        let listed = listed_segments(disk, options, id, durable, present)?;
        if !listed.is_empty() {
            live_segments.extend(listed);
            break;
        }
    }
    if let Some(missing) = live_segments.difference(present).next() {
        let file = missing.name();
        return Err(OpenError::Missing { file });
    }
    Ok(live_segments)
}

/// Returns the segment list as of the end of segment `id`, or an empty set if it has none. Damage
/// may hide changes of the list, so the `present` files replace what was known before it.
fn listed_segments(
    disk: &dyn Disk,
    options: &Options,
    id: SegmentId,
    durable: u32,
    present: &BTreeSet<SegmentId>,
) -> Result<BTreeSet<SegmentId>, OpenError> {
    let mut reader = SegmentReader::open(disk, id, options.owner)?;
    let mut segments = BTreeSet::new();
    loop {
        let frame = match reader.scan(durable)? {
            Scanned::Frame(frame) => frame,
            Scanned::Damage { may_truncate } => {
                if may_truncate || segments.is_empty() {
                    segments.clone_from(present);
                }
                continue;
            }
            Scanned::End(_) if durable == SEALED => return Ok(present.clone()),
            Scanned::End(_) => return Ok(segments),
        };
        let named = u32::try_from(frame.head.index).map(SegmentId);
        match (frame.head.kind, named) {
            (Kind::Segments, _) => {
                let ids = frame.payload.chunks_exact(4);
                let ids =
                    ids.map(|id| SegmentId(u32::from_le_bytes(id.try_into().unwrap_or([0; 4]))));
                segments = ids.collect();
            }
            (Kind::Dropped, Ok(id)) => drop(segments.remove(&id)),
            (Kind::Archived, Ok(id)) => drop(segments.insert(id)),
            (Kind::Seal, _) => return Ok(segments),
            _ => {}
        }
    }
}

/// Fails if a frame has a term or an index that no log reaches.
fn check_counters(frame: &Frame) -> Result<(), String> {
    let Header {
        kind, term, index, ..
    } = frame.head;
    // The index of a vote is a node's ID.
    let mut highest = if kind == Kind::Vote {
        term
    } else {
        term.max(index)
    };
    if kind == Kind::State
        && let Some(marks) = decode_marks(&frame.payload)
    {
        let ids = [marks.purged, marks.last, marks.committed]
            .into_iter()
            .flatten();
        let counters = ids.flat_map(|id| [id.term, id.index]);
        highest = counters
            .chain(marks.vote.map(|vote| vote.term))
            .fold(highest, u64::max);
    }
    match highest > COUNTER_MAX {
        true => Err(format!(
            "a frame has the impossible term or index {highest}"
        )),
        false => Ok(()),
    }
}

/// Whether a checkpoint has the last entry and the vote that the replay has found.
fn agree(checkpoint: &Marks, replayed: &Marks) -> bool {
    (checkpoint.last, checkpoint.vote) == (replayed.last, replayed.vote)
}

struct Replay<'a> {
    disk: &'a dyn Disk,
    options: &'a Options,
    sync_marker: &'a SyncMarker,
    groups: Vec<Index>,
    catalog: Catalog,
    next: SegmentId,
    /// The previously replayed segment.
    before: Option<SegmentId>,
    /// A group's checkpoint that differs from the replayed marks. In the logs of version 0.1.0, it
    /// may already include the change in the frame that follows the checkpoints.
    early_checkpoint: Option<(usize, Marks)>,
    /// The effect of damage on each group.
    gaps: Vec<Gap>,
    damaged: DamagedFiles,
}

impl Replay<'_> {
    fn log_segment(&mut self, id: SegmentId, durable: u32) -> Result<(), OpenError> {
        let is_newest = id.next() == self.next;
        let mut reader = SegmentReader::open(self.disk, id, self.options.owner)?;
        let follows = self.before.is_none_or(|before| before.next() == id);
        let is_first = self.before.is_none();
        self.before = Some(id);
        let known = follows && !is_first;
        let end = self.read(&mut reader, durable, |replay, position, frame| {
            replay.frame(position, frame, known)
        })?;
        self.check_early_checkpoint()
            .map_err(|what| reader.damaged(u64::from(reader.position().offset), what))?;
        if is_newest {
            self.sync_marker
                .check(reader.position())
                .map_err(OpenError::Disk)?;
        }
        end.map_or(Ok(()), |end| self.seal_newest(&mut reader, &end))
    }

    /// Passes each valid frame of a segment to `take`. Returns how the frames end, if the segment
    /// still has to be sealed.
    fn read(
        &mut self,
        reader: &mut SegmentReader,
        durable: u32,
        mut take: impl FnMut(&mut Self, Position, &Frame) -> Result<(), String>,
    ) -> Result<Option<End>, SegmentError> {
        if !reader.has_valid_header {
            let (segment, offset) = (reader.id, 0);
            self.damaged.found(Position { segment, offset });
        }
        loop {
            let position = reader.position();
            let frame = match reader.scan(durable)? {
                Scanned::Frame(frame) => frame,
                Scanned::Damage { may_truncate } => {
                    self.skipped(position, may_truncate);
                    continue;
                }
                Scanned::End(_) if durable == SEALED => {
                    self.skipped(position, true);
                    self.sealed(position);
                    return Ok(None);
                }
                Scanned::End(end) => return Ok(Some(end)),
            };
            if frame.head.kind == Kind::Seal {
                self.sealed(position);
                return Ok(None);
            }
            check_counters(&frame)
                .and_then(|()| take(self, position, &frame))
                .map_err(|what| reader.damaged(u64::from(position.offset), what))?;
        }
    }

    /// Records that damaged bytes were skipped.
    fn skipped(&mut self, position: Position, may_truncate: bool) {
        self.damaged.found(position);
        if position.segment.is_archive() {
            return;
        }
        self.early_checkpoint = None;
        self.gaps.iter_mut().for_each(|gap| gap.widen(may_truncate));
        if may_truncate {
            for group in 0..self.options.groups {
                let head = Header::of(Kind::Truncate, 0);
                self.catalog
                    .wrote(position.segment, &Header { group, ..head });
            }
        }
    }

    /// Records that a segment ends with a seal at this position.
    fn sealed(&mut self, seal: Position) {
        let bytes = u64::from(seal.offset) + HEADER_BYTES as u64;
        self.catalog.sealed(seal.segment, bytes);
    }

    /// Truncates any torn write and seals the newest segment. Old segments are never appended to,
    /// so stale data after a torn write cannot later be mistaken for valid frames.
    fn seal_newest(&mut self, reader: &mut SegmentReader, end: &End) -> Result<(), OpenError> {
        let position = reader.position();
        if reader.may_end_early(end) {
            self.damaged.found(position);
            self.sync_marker.record_loss().map_err(OpenError::Disk)?;
        } else if *end == End::Torn {
            tracing::warn!(file = %reader.id.name(), offset = position.offset,
                "truncated a torn write at the end of the log");
        }
        let seal = || {
            let file = reader.file();
            file.truncate(u64::from(position.offset))?;
            let mut frame = BytesMut::with_capacity(HEADER_BYTES);
            Header::of(Kind::Seal, u64::from(self.next.0)).encode(position, &[], &mut frame);
            file.write_at(u64::from(position.offset), &[frame.freeze()])?;
            file.sync()
        };
        seal().map_err(OpenError::Disk)?;
        self.sealed(position);
        Ok(())
    }

    /// Replays one frame. `known` is true if the directly preceding segment was replayed.
    fn frame(&mut self, position: Position, frame: &Frame, known: bool) -> Result<(), String> {
        let head = frame.head;
        let id = EntryId {
            term: head.term,
            index: head.index,
        };
        self.catalog.wrote(position.segment, &head);
        match head.kind {
            Kind::Segments | Kind::Mark | Kind::Dropped | Kind::Archived | Kind::Seal => {
                return Ok(());
            }
            _ => {}
        }
        if !matches!(
            head.kind,
            Kind::State | Kind::Vote | Kind::Truncate | Kind::Purge
        ) {
            self.check_early_checkpoint()?;
        }
        let group = self.groups.get_mut(head.group as usize);
        let group = group.ok_or_else(|| format!("group {} is unknown", head.group))?;
        let gap = &mut self.gaps[head.group as usize];
        let known = known && !gap.hides_marks;
        if !gap.bridge(group, frame) {
            return Ok(());
        }
        match head.kind {
            Kind::Entry => {
                let before = group.marks.last.map(|last| last.index);
                if let Some(before) = before
                    && head.index != before + 1
                {
                    return Err(format!(
                        "entry {} follows entry {before}; expected consecutive indexes",
                        head.index
                    ));
                }
                if !group.is_consistent() {
                    return Err(format!(
                        "entry {} does not follow the stored entries",
                        head.index
                    ));
                }
                let len = u32::try_from(frame.payload.len()).unwrap_or(u32::MAX);
                group.push(id, Slot { position, len });
            }
            Kind::Truncate => group.restore_truncated(head.index, head.term),
            Kind::Purge => group.purge(id),
            Kind::Vote => {
                group.marks.vote = Some(SavedVote {
                    term: head.term,
                    voted_for: head.index,
                    committed: head.detail == 1,
                });
            }
            Kind::Committed => group.marks.committed = Some(id).min(group.marks.last),
            Kind::State => {
                let marks = decode_marks(&frame.payload).ok_or("a checkpoint frame is invalid")?;
                if known && !agree(&marks, &group.marks) {
                    self.check_early_checkpoint()?;
                    self.early_checkpoint = Some((head.group as usize, marks));
                } else {
                    group.adopt(marks);
                }
                return Ok(());
            }
            Kind::Segments | Kind::Mark | Kind::Dropped | Kind::Archived | Kind::Seal => {}
        }
        self.check_early_checkpoint()
    }

    /// Fails unless the replay has reached the checkpoint that differed from it.
    fn check_early_checkpoint(&mut self) -> Result<(), String> {
        let Some((group, marks)) = self.early_checkpoint.take() else {
            return Ok(());
        };
        let group = &mut self.groups[group];
        if !agree(&marks, &group.marks) {
            return Err(format!(
                "checkpoint {marks:?} does not match the replayed {:?}",
                group.marks
            ));
        }
        group.adopt(marks);
        Ok(())
    }

    /// Keeps each damaged segment until Raft has purged every entry that it may have held. Records
    /// a loss unless a checkpoint of every group follows the damage.
    fn record_damage(&mut self) -> io::Result<()> {
        for id in self.damaged.ids().into_iter().filter(|id| !id.is_archive()) {
            for (group, index) in (0..).zip(&self.groups) {
                if let Some(last) = index.marks.last {
                    let head = Header::of(Kind::Entry, last.index);
                    self.catalog.wrote(id, &Header { group, ..head });
                }
            }
        }
        match self.gaps.iter().any(|gap| gap.hides_marks) {
            true => self.sync_marker.record_loss(),
            false => Ok(()),
        }
    }

    /// Checks that every entry that Raft has not purged is present, unless damage explains a hole.
    fn check(&self) -> Result<(), OpenError> {
        // A lost end may have recorded a purge.
        let is_intact =
            !self.sync_marker.loss() && self.damaged.ids().iter().all(|id| id.is_archive());
        for (group, index) in self.groups.iter().enumerate() {
            let marks = index.marks;
            if is_intact
                && let Some(index) =
                    (marks.first()..marks.next()).find(|at| index.slot(*at).is_none())
            {
                return Err(OpenError::MissingEntry { group, index });
            }
            if !index.is_consistent() {
                return Err(OpenError::Inconsistent { group });
            }
        }
        Ok(())
    }

    fn archive(&mut self, id: SegmentId) -> Result<(), OpenError> {
        let mut reader = SegmentReader::open(self.disk, id, self.options.owner)?;
        self.read(&mut reader, SEALED, |replay, position, frame| {
            let (group, index) = (frame.head.group, frame.head.index);
            let len = u32::try_from(frame.payload.len()).unwrap_or(u32::MAX);
            if let Some(entries) = replay.groups.get_mut(group as usize) {
                entries.put(index, Slot { position, len });
                replay.catalog.wrote(id, &frame.head);
            }
            Ok(())
        })?;
        Ok(())
    }
}

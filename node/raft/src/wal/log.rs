//! Handles to a node's log ([`Wal`]) and to one group's part of it ([`GroupLog`]).
//!
//! A change to a group never waits for the disk. The call returns once the change is readable, and
//! a callback reports when it is durable. Reads are in [`super::reader`].

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::JoinHandle;
use std::time::Instant;

use parking_lot::{Condvar, Mutex};

use super::commit_mark::COMMIT_MARK_DELAY;
use super::disk::{Disk, RealDisk};
use super::frame::{Head, Kind, Place};
use super::index::{EntryId, Index, Marks, Record, SavedVote};
use super::note::Note;
use super::reader::Files;
use super::reclaim::LookedAt;
use super::recovery::{self, OpenError};
use super::segment::SegmentId;
use super::shortage::Shortage;
use super::space::Gauge;
pub(crate) use super::tail::Done;
use super::tail::{Batch, Tail};
use super::writer::Writer;
use roomcast_core::ids::GroupId;
use roomcast_core::limits;

/// Called with the reason when the log fails permanently.
pub(crate) type OnFatal = Arc<dyn Fn(&str) + Send + Sync>;

/// The configuration of a log.
#[derive(Debug, Clone)]
pub(crate) struct Options {
    /// Number of groups.
    pub(crate) groups: u32,
    /// Identifies the log's owner. Files with another owner are rejected.
    pub(crate) owner: u64,
    /// A segment is sealed before it exceeds this size.
    pub(crate) segment_bytes: u32,
    /// Disk space to keep free; see [`super::Space`].
    pub(crate) reserve_bytes: u64,
    /// Size of each group's entry cache. Unwritten entries can exceed it.
    pub(crate) cache_bytes: usize,
}

/// State shared by all handles and the writer. Lock order: a group's index, then the tail.
pub(super) struct Shared {
    pub(super) disk: Arc<dyn Disk>,
    pub(super) options: Options,
    /// The index of each group.
    pub(super) groups: Vec<Mutex<Index>>,
    pub(super) tail: Mutex<Tail>,
    /// Wakes the writer when frames are queued.
    wake: Condvar,
    pub(super) files: Files,
    pub(super) space: Gauge,
    /// Serializes reclaiming and backfilling, and holds the reclaim cursor.
    pub(super) reclaiming: Mutex<LookedAt>,
    /// Everything before this position is written. Segment and offset are packed in one word.
    written: AtomicU64,
    /// Records the durable position for the next startup.
    note: Note,
    /// See [`Wal::is_stalled`].
    pub(super) stalled: AtomicBool,
    /// Whether the ballast file exists; see [`super::shortage`].
    pub(super) keeps_room: AtomicBool,
    /// Set at shutdown: a shortage fails the write instead of blocking it.
    pub(super) gives_up: AtomicBool,
    on_fatal: OnFatal,
}

impl Shared {
    /// Waits for the next batch to write. Returns `None` once the log is closed and drained.
    /// `marks_due` is the writer's timer for commit marks that have found no write to join.
    pub(super) fn next_batch(&self, marks_due: &mut Instant) -> Option<Batch> {
        loop {
            if Instant::now() >= *marks_due {
                *marks_due = Instant::now() + COMMIT_MARK_DELAY;
                self.put_commit_marks();
            }
            let mut tail = self.tail.lock();
            if !tail.is_empty() {
                return Some(tail.take());
            }
            if tail.closed {
                return None;
            }
            self.wake.wait_until(&mut tail, *marks_due);
        }
    }

    /// Records that everything before `place` is written.
    pub(super) fn written(&self, place: Place) {
        let packed = u64::from(place.segment.0) << 32 | u64::from(place.offset);
        self.written.store(packed, Ordering::Release);
    }

    fn written_place(&self) -> Place {
        let packed = self.written.load(Ordering::Acquire);
        Place {
            segment: SegmentId((packed >> 32) as u32),
            offset: packed as u32,
        }
    }

    /// Records that the current batch, and everything before `place`, is durable.
    pub(super) fn synced(&self, place: Option<Place>) {
        // Do this first, so that a hang in this write also counts as a stall.
        if let Some(place) = place {
            self.note.synced(place);
        }
        let mut tail = self.tail.lock();
        tail.finished(place);
        if tail.waiting_bytes <= limits::LOG_WAITING_BYTES_MAX {
            self.stalled.store(false, Ordering::Release);
        }
    }

    /// Closes the log after a disk failure, and returns the frames that were still queued.
    pub(super) fn failed(&self, error: &io::Error) -> Batch {
        let rest = {
            let mut tail = self.tail.lock();
            tail.closed = true;
            tail.take()
        };
        if self.gives_up.load(Ordering::Acquire) && Shortage::of(error).is_some() {
            tracing::warn!(%error, "closing the log with unwritten entries");
            return rest;
        }
        (self.on_fatal)(&format!("cannot write to the log: {error}"));
        rest
    }

    /// Queues frames that belong to no group, and waits until they are durable.
    pub(super) fn put_durably(&self, put: impl FnOnce(&mut Tail)) -> io::Result<()> {
        let (done, wait) = std::sync::mpsc::sync_channel(1);
        {
            let mut tail = self.tail.lock();
            if tail.closed {
                return Err(closed());
            }
            put(&mut tail);
            tail.tell(Box::new(move |result| drop(done.send(result))));
        }
        self.wake.notify_one();
        wait.recv().unwrap_or_else(|_| Err(closed()))
    }
}

/// Whether a directory contains no log files. Blocks.
pub(crate) fn is_empty(dir: &Path) -> bool {
    let files = std::fs::read_dir(dir).into_iter().flatten().flatten();
    let mut names = files.filter_map(|file| file.file_name().into_string().ok());
    !names.any(|name| SegmentId::of(&name).is_some())
}

/// A handle to a node's log. Clones share the log.
#[derive(Clone)]
pub(crate) struct Wal {
    pub(super) shared: Arc<Shared>,
    writing: Arc<Writing>,
}

/// Owns the writer thread, and stops it when the last handle is dropped.
struct Writing {
    shared: Arc<Shared>,
    thread: Mutex<Option<JoinHandle<()>>>,
}

impl Writing {
    fn close(&self) {
        self.shared.put_commit_marks();
        {
            let mut tail = self.shared.tail.lock();
            if !tail.closed {
                // Mark the last batch as synced, so that recovery does not mistake corruption in it
                // for a torn write.
                tail.mark_synced();
            }
            tail.closed = true;
        }
        self.shared.wake.notify_all();
        let thread = self.thread.lock().take();
        if thread.is_some_and(|thread| thread.join().is_err()) {
            tracing::error!("the log writer thread panicked");
        }
    }
}

impl Drop for Writing {
    fn drop(&mut self) {
        self.close();
    }
}

impl std::fmt::Debug for Wal {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Wal")
            .field("options", &self.shared.options)
            .finish_non_exhaustive()
    }
}

impl Wal {
    /// Opens or creates the log in `dir`. Blocks.
    pub(crate) fn open(dir: &Path, options: Options, on_fatal: OnFatal) -> Result<Self, OpenError> {
        let disk = RealDisk::open(dir).map_err(OpenError::Disk)?;
        Self::open_on(Arc::new(disk), options, on_fatal)
    }

    /// Opens the log on `disk` and starts the writer thread. Blocks.
    pub(crate) fn open_on(
        disk: Arc<dyn Disk>,
        options: Options,
        on_fatal: OnFatal,
    ) -> Result<Self, OpenError> {
        let (wal, writer) = Self::recover(disk, options, on_fatal)?;
        let thread = std::thread::Builder::new().name("log".to_owned());
        let thread = thread
            .spawn(move || writer.run())
            .map_err(OpenError::Disk)?;
        *wal.writing.thread.lock() = Some(thread);
        Ok(wal)
    }

    /// Recovers the log from `disk`. The caller must run the returned writer.
    pub(super) fn recover(
        disk: Arc<dyn Disk>,
        options: Options,
        on_fatal: OnFatal,
    ) -> Result<(Self, Writer), OpenError> {
        let note = Note::open(&*disk).map_err(OpenError::Disk)?;
        let found = recovery::recover(&*disk, &options, &note)?;
        let marks = found.groups.iter().map(|group| group.marks).collect();
        let tail = Tail::new(
            options.segment_bytes,
            found.next,
            found.segments,
            marks,
            found.catalog,
        );
        let shared = Arc::new(Shared {
            disk,
            options,
            groups: found.groups.into_iter().map(Mutex::new).collect(),
            tail: Mutex::new(tail),
            wake: Condvar::new(),
            files: Files::default(),
            space: Gauge::default(),
            reclaiming: Mutex::default(),
            written: AtomicU64::new(0),
            note,
            stalled: AtomicBool::new(false),
            keeps_room: AtomicBool::new(false),
            gives_up: AtomicBool::new(false),
            on_fatal,
        });
        shared.written(Place {
            segment: found.next,
            offset: 0,
        });
        let wal = Self {
            shared: Arc::clone(&shared),
            writing: Arc::new(Writing {
                shared: Arc::clone(&shared),
                thread: Mutex::new(None),
            }),
        };
        Ok((wal, Writer::new(shared)))
    }

    /// Waits until everything that was queued is durable. Blocks.
    ///
    /// # Errors
    /// The log is closed.
    pub(crate) fn sync(&self) -> io::Result<()> {
        self.shared.put_durably(|_| {})
    }

    /// Whether this or an earlier startup found that durable entries are missing.
    pub(crate) fn has_loss(&self) -> bool {
        self.shared.note.loss()
    }

    /// Syncs the log and clears the loss flag, after the missing entries are restored. Blocks.
    ///
    /// # Errors
    /// The log is closed.
    pub(crate) fn mended(&self) -> io::Result<()> {
        self.sync()?;
        let synced = self.shared.tail.lock().synced;
        self.shared.note.mended(synced);
        Ok(())
    }

    /// Returns a handle to one group's log.
    pub(crate) fn group(&self, id: GroupId) -> GroupLog {
        GroupLog {
            shared: Arc::clone(&self.shared),
            id,
        }
    }

    /// Flushes queued frames and stops the writer. Later changes fail. Blocks.
    pub(crate) fn close(&self) {
        self.writing.close();
    }

    /// Returns the memory used by the indexes and caches of all groups.
    pub(crate) fn memory_bytes(&self) -> usize {
        let groups = self.shared.groups.iter();
        groups.map(|group| group.lock().memory_bytes()).sum()
    }
}

/// A handle to one group's part of the log. Clones share it.
#[derive(Clone)]
pub(crate) struct GroupLog {
    pub(super) shared: Arc<Shared>,
    pub(super) id: GroupId,
}

impl GroupLog {
    /// Returns the group's ID.
    pub(crate) fn id(&self) -> GroupId {
        self.id
    }

    pub(super) fn index(&self) -> &Mutex<Index> {
        &self.shared.groups[self.id as usize]
    }

    /// Returns the group's log boundaries and vote.
    pub(crate) fn marks(&self) -> Marks {
        self.index().lock().marks
    }

    /// Returns the term of a stored entry.
    pub(crate) fn term(&self, index: u64) -> Option<u64> {
        self.index().lock().term(index)
    }

    /// Appends entries after the last one.
    ///
    /// # Errors
    /// The log is closed, or the indexes are not consecutive. Nothing is appended.
    pub(crate) fn append(&self, records: Vec<Record>, done: Done) -> io::Result<()> {
        let mut index = self.index().lock();
        let mut before = index.marks.last.map(|last| last.index);
        for record in &records {
            if let Some(before) = before
                && record.id.index != before + 1
            {
                return Err(io::Error::other(format!(
                    "entry {} of group {} does not follow entry {before}",
                    record.id.index, self.id
                )));
            }
            before = Some(record.id.index);
        }
        let mut tail = self.shared.tail.lock();
        if tail.closed {
            return Err(closed());
        }
        tail.put_commit_mark(self.id, index.marks);
        for record in records {
            let head = Head {
                kind: Kind::Entry,
                detail: record.kind,
                group: self.id,
                term: record.id.term,
                index: record.id.index,
            };
            let slot = tail.put(head, &record.payload);
            index.push(record.id, slot);
            index.cache(record);
            tail.marks[self.id as usize] = index.marks;
        }
        tail.tell(done);
        if tail.waiting_bytes > limits::LOG_WAITING_BYTES_MAX {
            self.shared.stalled.store(true, Ordering::Release);
        }
        drop(tail);
        index.evict(self.shared.options.cache_bytes, self.shared.written_place());
        drop(index);
        self.shared.wake.notify_one();
        Ok(())
    }

    /// Removes the entries from `next` onward.
    ///
    /// # Errors
    /// The log is closed.
    pub(crate) fn truncate(&self, next: u64, done: Done) -> io::Result<()> {
        let before = next.checked_sub(1).and_then(|before| self.term(before));
        let head = Head {
            term: before.unwrap_or_default(),
            ..Head::of(Kind::Truncate, next)
        };
        self.change(head, done, |index| index.truncate(next))
    }

    /// Purges the Raft log up to `upto`, which may be beyond the last entry. Entries that are
    /// retained as history remain readable; see [`Wal::reclaim`].
    ///
    /// # Errors
    /// The log is closed.
    pub(crate) fn purge(&self, upto: EntryId, done: Done) -> io::Result<()> {
        let marks = self.marks();
        let jumps = marks.last.map(|last| last.index) < Some(upto.index);
        let head = Head {
            detail: u8::from(jumps),
            term: upto.term,
            ..Head::of(Kind::Purge, upto.index)
        };
        self.change(head, done, |index| index.purge(upto))
    }

    /// Saves a vote.
    ///
    /// # Errors
    /// The log is closed.
    pub(crate) fn save_vote(&self, vote: SavedVote, done: Done) -> io::Result<()> {
        let head = Head {
            detail: u8::from(vote.committed),
            term: vote.term,
            ..Head::of(Kind::Vote, vote.voted_for)
        };
        self.change(head, done, |index| index.marks.vote = Some(vote))
    }

    fn change(&self, head: Head, done: Done, make: impl FnOnce(&mut Index)) -> io::Result<()> {
        let mut index = self.index().lock();
        let mut tail = self.shared.tail.lock();
        if tail.closed {
            return Err(closed());
        }
        // First, so that a purge beyond the last entry keeps committed entries after a restart.
        tail.put_commit_mark(self.id, index.marks);
        make(&mut index);
        let head = Head {
            group: self.id,
            ..head
        };
        tail.put_mark(self.id, head, index.marks);
        tail.tell(done);
        drop(tail);
        drop(index);
        self.shared.wake.notify_one();
        Ok(())
    }
}

pub(super) fn closed() -> io::Error {
    io::Error::new(io::ErrorKind::NotConnected, "the log is closed")
}

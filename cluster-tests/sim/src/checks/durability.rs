//! Checks that a node sends no response before what it promises is durable.
//!
//! The check reads the synced bytes of the disk with a parser of its own, so it trusts nothing that
//! the node knows about its log. `node/wal/src/frame.rs` describes the format.

use std::collections::BTreeMap;

use roomcast_platform::edge::Promise;

use crate::world::disk::Disk;
use crate::world::process::Process;
use crate::world::{fail, reached};

/// The size of a segment's header, and of a frame's.
pub(crate) const HEADER_BYTES: usize = 32;
/// The size of each of the four fields of a checkpoint.
const FIELD_BYTES: usize = 18;

// The kinds of frames.
const UNWRITTEN: u8 = 0;
pub(crate) const ENTRY: u8 = 1;
const TRUNCATE: u8 = 2;
const PURGE: u8 = 3;
const VOTE: u8 = 4;
const SEAL: u8 = 6;
pub(crate) const CHECKPOINT: u8 = 8;

/// What a process's log would hold after a power loss, as far as it has been read.
#[derive(Default)]
pub(crate) struct DurableLog {
    segment: String,
    offset: usize,
    groups: BTreeMap<u32, Marks>,
}

#[derive(Debug, Clone, Copy, Default)]
struct Marks {
    term: u64,
    voted_for: u64,
    /// Whether that node has won the election.
    is_elected: bool,
    /// The term and the index of the last entry.
    last: Option<(u64, u64)>,
    purged_index: Option<u64>,
}

pub(crate) fn check(process: &Process, group: u32, promise: Promise) {
    let disk = process.disk.as_ref().expect("only members make promises");
    let log = &mut *process.durable_log.borrow_mut();
    log.read_on(disk);
    let marks = log.groups.get(&group).copied().unwrap_or_default();
    let (term, is_stored) = match promise {
        Promise::Vote { term, candidate } => {
            reached("vote granted");
            (term, marks.voted_for == candidate || marks.is_elected)
        }
        Promise::Entries { term, last } => {
            let is_stored = |last: (u64, u64)| marks.has(last) || has_snapshot(disk, group, last.1);
            (term, last.is_none_or(is_stored))
        }
    };
    // While a response is queued, a later term can replace the vote and truncate the log.
    if marks.term < term || marks.term == term && !is_stored {
        let name = &process.name;
        fail(
            "durable before sent",
            format!("{name} promises {promise:?} in group {group}, but its disk has {marks:?}"),
        );
    }
}

/// The term and the index of the last durable entry of each group.
pub(crate) fn log_ends(process: &Process) -> Vec<Option<(u64, u64)>> {
    let log = &mut *process.durable_log.borrow_mut();
    log.read_on(process.disk.as_ref().expect("only members have a log"));
    log.groups.values().map(|marks| marks.last).collect()
}

fn has_snapshot(disk: &Disk, group: u32, index: u64) -> bool {
    let mut newest = None;
    disk.read_durable(&format!("data/groups/{group}/snapshots"), "", |name, _| {
        let last = name
            .strip_prefix("snap-")
            .and_then(|it| it.parse::<u64>().ok());
        newest = last.max(newest);
    });
    newest >= Some(index)
}

pub(crate) fn number(bytes: &[u8]) -> u64 {
    bytes
        .iter()
        .rfold(0, |sum, byte| (sum << 8) | u64::from(*byte))
}

impl DurableLog {
    /// Reads the frames that have become durable since the last call. None of them is torn,
    /// because a node seals its last segment when it starts.
    fn read_on(&mut self, disk: &Disk) {
        disk.read_durable("data/log", &self.segment.clone(), |name, bytes| {
            if !name.starts_with("log-") || name.contains('.') {
                return;
            }
            if name != self.segment {
                (self.segment, self.offset) = (name.to_owned(), HEADER_BYTES);
            }
            while let Some(header) = bytes.get(self.offset..self.offset + HEADER_BYTES)
                && !matches!(header[8], UNWRITTEN | SEAL)
                && let end = self.offset + HEADER_BYTES + number(&header[..4]) as usize
                && let Some(payload) = bytes.get(self.offset + HEADER_BYTES..end)
            {
                let group = number(&header[12..16]) as u32;
                self.groups.entry(group).or_default().apply(header, payload);
                self.offset = end;
            }
        });
    }
}

impl Marks {
    fn has(&self, (term, index): (u64, u64)) -> bool {
        self.purged_index >= Some(index)
            || self.last.is_some_and(|it| it.0 >= term && it.1 >= index)
    }

    fn apply(&mut self, header: &[u8], payload: &[u8]) {
        let (term, index) = (number(&header[16..24]), number(&header[24..]));
        match header[8] {
            ENTRY => self.last = Some((term, index)),
            TRUNCATE => self.last = index.checked_sub(1).map(|last| (term, last)),
            PURGE => self.purged_index = self.purged_index.max(Some(index)),
            VOTE => (self.term, self.voted_for, self.is_elected) = (term, index, header[9] == 1),
            CHECKPOINT => {
                let [purged, last, _, vote] = [0, 1, 2, 3].map(|position: usize| {
                    let field = &payload[position * FIELD_BYTES..][..FIELD_BYTES];
                    (field[0] != 0).then(|| (number(&field[2..10]), number(&field[10..])))
                });
                (self.purged_index, self.last) = (purged.map(|it| it.1), last);
                (self.term, self.voted_for) = vote.unwrap_or_default();
                self.is_elected = payload[3 * FIELD_BYTES] == 2;
            }
            _ => {}
        }
    }
}

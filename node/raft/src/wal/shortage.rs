//! What a disk lacks for a while: room, and open files. Both come back by themselves, and nothing
//! that was written is lost by either, so the log waits for them instead of ending. It keeps a part
//! of the disk for itself, so that a full one still takes what makes room.

use std::io;
use std::sync::atomic::Ordering;

use nix::errno::Errno;

use super::log::Shared;
use super::segment::UNFINISHED;

/// Such a part of a segment is kept. Also the part by which a segment begins smaller that finds no
/// room, down to the least.
const KEPT_PART: u64 = 4;
/// The least part of a segment that is worth to begin with.
const LEAST_PART: u64 = 64;

/// What is lacking.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Shortage {
    /// Space: the disk is full, or this user has all that it may have of it.
    Room,
    /// File descriptors: the process, or the machine, has as many open files as it may.
    Files,
}

impl Shortage {
    /// What an error says is lacking; `None` for one that does not pass by itself.
    pub(crate) fn of(error: &io::Error) -> Option<Self> {
        match Errno::from_raw(error.raw_os_error().unwrap_or_default()) {
            Errno::ENOSPC | Errno::EDQUOT => Some(Self::Room),
            Errno::EMFILE | Errno::ENFILE => Some(Self::Files),
            _ => None,
        }
    }

    /// For people.
    pub(super) fn words(self) -> &'static str {
        match self {
            Self::Room => "this node's disk is full",
            Self::Files => "this process has as many open files as it may have",
        }
    }
}

/// How large a segment begins: a whole one, or as much of one as there is room for.
pub(super) fn sizes(segment_bytes: u64) -> impl Iterator<Item = u64> {
    let smaller = |bytes: &u64| Some(bytes / KEPT_PART);
    let least = segment_bytes / LEAST_PART;
    std::iter::successors(Some(segment_bytes), smaller).take_while(move |bytes| *bytes >= least)
}

/// The file that keeps room: gone after a start, as every unfinished one.
fn kept_file() -> String {
    format!("kept{UNFINISHED}")
}

impl Shared {
    /// Gives up what was kept for a shortage; false when there is nothing more to give.
    pub(super) fn relieve(&self, shortage: Shortage) -> bool {
        match shortage {
            Shortage::Room => {
                self.keeps_room.swap(false, Ordering::AcqRel)
                    && self.disk.remove(&kept_file()).is_ok()
            }
            Shortage::Files => self.files.close_all(),
        }
    }

    /// Keeps some of the `free` bytes for the log, while there are plenty. Blocks.
    pub(super) fn keep_room(&self, free: u64) {
        let bytes = u64::from(self.options.segment_bytes) / KEPT_PART;
        if free < bytes.saturating_mul(4) || self.keeps_room.load(Ordering::Acquire) {
            return;
        }
        match self.disk.create(&kept_file(), bytes) {
            Ok(_) => self.keeps_room.store(true, Ordering::Release),
            Err(error) => tracing::debug!(%error, "no room is kept for the log"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shortage_is_told_from_a_failure() {
        let of = |errno: Errno| Shortage::of(&io::Error::from(errno));
        assert_eq!(of(Errno::ENOSPC), Some(Shortage::Room));
        assert_eq!(of(Errno::EMFILE), Some(Shortage::Files));
        assert_eq!(of(Errno::EIO), None);
        assert_eq!(Shortage::of(&io::Error::other("no number")), None);
        let sizes: Vec<_> = sizes(1 << 20).collect();
        assert_eq!(sizes, [1 << 20, 1 << 18, 1 << 16, 1 << 14]);
    }
}

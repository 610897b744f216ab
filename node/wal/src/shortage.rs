//! Handles temporary shortages of disk space and file descriptors.
//!
//! Neither shortage loses written data, so the log waits instead of failing.

use std::io;

use nix::errno::Errno;

/// The ballast is the segment size divided by this. A new segment that does not fit on the disk is
/// repeatedly shrunk by the same factor.
pub(super) const BALLAST_DIVISOR: u64 = 4;
/// The smallest preallocation is the segment size divided by this.
const MIN_SIZE_DIVISOR: u64 = 64;

/// A resource that is temporarily exhausted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Shortage {
    /// The disk is full, or the user's quota is exhausted.
    DiskSpace,
    /// The process or the system has reached its limit of open files.
    Files,
}

impl Shortage {
    /// Classifies an I/O error. Returns `None` if the error is not a temporary shortage.
    pub fn of(error: &io::Error) -> Option<Self> {
        match Errno::from_raw(error.raw_os_error().unwrap_or_default()) {
            Errno::ENOSPC | Errno::EDQUOT => Some(Self::DiskSpace),
            Errno::EMFILE | Errno::ENFILE => Some(Self::Files),
            _ => None,
        }
    }

    /// Describes the shortage for operators.
    pub(super) fn describe(self) -> &'static str {
        match self {
            Self::DiskSpace => "this node's disk is full",
            Self::Files => "this process has reached its limit of open files",
        }
    }
}

/// Returns the preallocation sizes to try for a new segment, largest first.
pub(super) fn sizes(segment_bytes: u64) -> impl Iterator<Item = u64> {
    let smaller = |bytes: &u64| Some(bytes / BALLAST_DIVISOR);
    let least = segment_bytes / MIN_SIZE_DIVISOR;
    std::iter::successors(Some(segment_bytes), smaller).take_while(move |bytes| *bytes >= least)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn resource_shortages_are_distinguished_from_io_failures() {
        let of = |errno: Errno| Shortage::of(&io::Error::from(errno));
        assert_eq!(of(Errno::ENOSPC), Some(Shortage::DiskSpace));
        assert_eq!(of(Errno::EMFILE), Some(Shortage::Files));
        assert_eq!(of(Errno::EIO), None);
        assert_eq!(Shortage::of(&io::Error::other("no number")), None);
        let sizes: Vec<_> = sizes(1 << 20).collect();
        assert_eq!(sizes, [1 << 20, 1 << 18, 1 << 16, 1 << 14]);
    }
}

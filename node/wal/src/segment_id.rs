//! The numbers and file names of segments.

/// The bit that marks a segment ID as an archive.
const ARCHIVE: u32 = 1 << 31;

/// The number of a segment. Archives have the highest bit set.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct SegmentId(pub(super) u32);

impl SegmentId {
    pub(super) fn archive(number: u32) -> Self {
        Self(number | ARCHIVE)
    }

    pub(super) fn is_archive(self) -> bool {
        self.0 & ARCHIVE != 0
    }

    /// Returns the next ID of the same kind (log or archive).
    pub(super) fn next(self) -> Self {
        Self(self.0 + 1)
    }

    /// Returns the file name.
    pub(super) fn name(self) -> String {
        let kind = if self.is_archive() { "archive" } else { "log" };
        format!("{kind}-{:010}", self.0 & !ARCHIVE)
    }

    /// Parses a file name. Returns `None` for files that are not segments.
    pub(super) fn of(name: &str) -> Option<Self> {
        let (kind, number) = name.split_once('-')?;
        let number: u32 = number.parse().ok()?;
        let id = match kind {
            "log" => Self(number),
            "archive" => Self::archive(number),
            _ => return None,
        };
        (number & ARCHIVE == 0 && id.name() == name).then_some(id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn segment_ids_round_trip_through_file_names() {
        for id in [SegmentId(0), SegmentId(4_000_000), SegmentId::archive(12)] {
            assert_eq!(SegmentId::of(&id.name()), Some(id));
        }
        for other in [
            "log-1",
            "log-9999999999",
            "log-0000000001.unfinished",
            "log-0000000001.bak",
        ] {
            assert_eq!(SegmentId::of(other), None);
        }
    }
}

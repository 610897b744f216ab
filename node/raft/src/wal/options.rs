//! The configuration of a log.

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

//! The configuration of a log.

/// The configuration of a log.
#[derive(Debug, Clone)]
pub struct Options {
    /// Number of groups.
    pub groups: u32,
    /// Identifies the log's owner. Files with another owner are rejected.
    pub owner: u64,
    /// A segment is sealed before it exceeds this size.
    pub segment_bytes: u32,
    /// Disk space to keep free; see [`super::Space`].
    pub reserve_bytes: u64,
    /// Initial size of each group's entry cache. Unwritten entries can exceed it.
    pub cache_bytes: usize,
}

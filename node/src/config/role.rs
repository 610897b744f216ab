//! The `role` setting.

/// A node's role in its cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Role {
    /// The node votes, stores the Raft log and serves clients.
    All,
    /// The node votes and stores the Raft log, but serves no clients.
    Core,
    /// The node serves clients, and has neither a vote nor a disk.
    Gateway,
}

impl Role {
    pub(super) const NAMES: [(&str, Self); 3] = [
        ("all", Self::All),
        ("core", Self::Core),
        ("gateway", Self::Gateway),
    ];
}

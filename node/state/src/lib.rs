//! The replicated state machine of one Raft group.
//!
//! `group` has [`GroupState`], which applies an entry by calling the components. Start there.
//! Every read is a method of its [`StateView`].
//!
//! Each component has private fields, keeps its own indexes and backlog, encodes itself, and has a
//! `check` of its invariants:
//!
//! - `log`: the position, time, epoch and feature level of the log.
//! - `group_settings`: the current settings, and the former ones of grace periods.
//! - `producers`: the nodes that write to the log, and the sessions that they own.
//! - `sessions`: sessions and durable subscribers.
//! - `namespaces`: namespaces and their timers. Each holds its `rooms` and its `retention`.
//! - `access`: revocations and `fences`.
//! - `records`: lifecycle records.
//!
//! The components build on these modules:
//!
//! - `features`, `format`: feature levels, and the encoding of snapshots and messages.
//! - `old_rules`: the rules of the levels that are only replayed.
//! - `settings`, `effects`: the values that go into apply, and those that come out.
//! - `work`: counts the work of an entry.
//! - `footprint`, `memory`: the memory that each item counts for, and the growth that fits.
//! - `collections`, `eviction`: persistent collections, and the queue that evicts fairly.
//! - `invariant`: the result of a check.
//!
//! The state is a pure function of the log. It uses no clock, randomness, I/O, flags, tokio,
//! metrics or hash order (docs/internals/design.md, "Apply is pure"). [`GroupState::apply_entry`]
//! returns an entry's [`Effect`]s in order, the same on every replica. Cloning the state is
//! O(1), so readers and snapshots work on clones while apply continues.
//!
//! A session is *away* while it is disconnected but can still resume. An event is *addressed to*
//! the sessions that were in one of its rooms at its position. It is *dropped* once it can no
//! longer be replayed. Each socket has a *private room*, named by its id. "Part of the format"
//! marks a value that all replicas must share, and that therefore cannot be changed freely.

#![cfg_attr(test, allow(clippy::unwrap_used))]

mod access;
mod collections;
mod document;
mod effects;
mod eviction;
mod features;
mod fences;
mod footprint;
mod format;
mod group;
mod group_settings;
mod invariant;
mod log;
mod memory;
mod namespaces;
mod old_rules;
mod producers;
mod records;
mod retention;
mod rooms;
mod sessions;
mod settings;
mod work;

#[cfg(test)]
mod costs;

pub use access::{RevocationExtent, Revoked, RoomGrant};
pub use document::StoredDocument;
pub use effects::{
    AckRequest, Effect, Event, ExpiredSession, JoinOutcome, OpResult, RecentRequests, Recipients,
    Refusal, ResumeRefusal, Source, SubscriberLimit, Verdict, WindowCuts,
};
pub use features::{COMMAND_VERSION, FEATURE_LEVEL, SERVED_LEVEL_MIN};
pub use fences::{FENCE_PATTERNS_MAX, Fence, FenceConflict, Fences, NamespaceStatus, SplitOrigin};
pub use format::SnapshotError;
pub use group::{
    ACKNOWLEDGE_EXCEPT_MAX, AFTER_KEYS_MAX, AppliedEntry, ApplyError, Counts, Fate, FollowCursor,
    FollowItem, FollowPage, FollowQuery, GroupState, HistoryFrom, HistoryPage, KEY_BYTES_MAX,
    MembersPage, MembersQuery, NamespaceCounts, NamespaceMemory, Owed, Payload, SERVER_TARGETS_MAX,
    StateView, TARGETS_MAX, queries, thin,
};
pub use group_settings::GraceStatus;
pub use log::{BUCKET_COUNT, GivenNode, Numbering, bucket_of, default_table};
pub use memory::{MemoryDemand, StateBytes};
pub use records::{LifecycleKind, LifecycleRecord};
pub use retention::Removals;
pub use sessions::{
    DeliveryFailures, Member, Presence, Removal, RemovalCause, ReplayPoint, Session, Status,
};

pub use settings::{
    CrowdPolicy, RetentionOverride, RetentionOverrides, RoomRules, Settings, is_namespace_pattern,
};

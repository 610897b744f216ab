//! The replicated state machine of one Raft group.
//!
//! - `group`: [`GroupState`] and all its methods. Start here.
//! - `effect`: what applying an entry reports.
//! - `event`, `source`: a published event, and its publisher.
//! - `features`: the feature levels.
//! - `settings`, `overrides`, `room_rules`: the replicated settings.
//! - `retention_policy`: the retention settings of one namespace, and their comparison.
//! - `bucket`: maps namespaces to groups.
//! - `identity`: the values that are fixed when a group is bootstrapped.
//! - `namespace`, `room`, `members`, `positions`: namespaces, their rooms and their events.
//! - `session`, `session_index`: sessions, and their index by identity and token.
//! - `join_replays`: what a session's joins with a starting point replay.
//! - `token`, `room_grant`: what is stored of a token, and what room tokens allow a session.
//! - `producer`: the nodes that write to the log, and their batch sequence numbers.
//! - `cursors`: how far sessions have acknowledged events.
//! - `subscribers`: durable subscribers.
//! - `idempotency`: idempotency keys.
//! - `fair_queue`, `accounts`: hold events and keys, and choose which of them to evict.
//! - `sorted`: the compact list that holds events, rooms and their indexes.
//! - `footprint`: the memory that each part counts for.
//! - `records`: lifecycle records.
//! - `revocations`, `allowed_rooms`: revoked tokens, and the rooms that a resume may keep.
//! - `fences`: the namespaces that are closed, or that move between cells.
//! - `tombstones`, `rule_bounds`, `age_map`: what deleted rooms and namespaces have dropped.
//! - `timers`: timers in log time.
//! - `backlog`, `budget`: work that is spread over entries, and the budget of one entry.
//! - `recipients`: the sockets that are expected to acknowledge a broadcast.
//! - `recent_requests`: recent broadcasts with acknowledgements, for sockets that move.
//! - `routes`: the gateways that have sessions in each room.
//! - `lineage`: the logs that a restored log continues.
//! - `format`, `encoding`: snapshots, and what replicas and thin gateways exchange.
//! - `public`: events and settings as applications see them.
//! - `compat`: released items.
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

mod accounts;
mod age_map;
mod allowed_rooms;
mod backlog;
mod bucket;
mod budget;

pub mod compat;
mod cursors;
mod effect;
mod encoding;
mod event;
mod fair_queue;
mod features;
mod fences;
mod footprint;
mod format;
mod group;
mod idempotency;
mod identity;
mod join_replays;
mod lineage;
mod members;
mod namespace;
mod overrides;
mod positions;
mod producer;
pub mod public;
mod recent_requests;
mod recipients;
mod records;
mod retention_policy;
mod revocations;
mod room;
mod room_grant;
mod room_rules;
mod routes;
mod rule_bounds;
mod session;
mod session_index;
mod settings;
mod sorted;
mod source;
mod subscribers;
mod timers;
mod token;
mod tombstones;

#[cfg(test)]
mod costs;

pub use bucket::{BUCKET_COUNT, bucket_of, default_table};
pub use effect::{
    Effect, ExpiredSession, JoinOutcome, OpResult, Refusal, ResumeRefusal, SubscriberLimit,
    Verdict, WindowCuts,
};
pub use event::{AckRequest, Event};
pub use features::{COMMAND_VERSION, FEATURE_LEVEL, Feature, Features};
pub use fences::{FENCE_PATTERNS_MAX, Fence, FenceConflict, Fences, NamespaceStatus, SplitOrigin};
pub use format::SnapshotError;
pub use group::{
    ACKNOWLEDGE_EXCEPT_MAX, AppliedEntry, ApplyError, Counts, Fate, FollowCursor, FollowItem,
    FollowPage, FollowQuery, GivenNode, GraceStatus, GroupState, HistoryFrom, HistoryPage,
    KEY_BYTES_MAX, MembersPage, MembersQuery, NamespaceCounts, NamespaceMemory, Owed, Payload,
    Removals, SERVER_TARGETS_MAX, TARGETS_MAX, queries, thin,
};
pub use join_replays::ReplayPoint;
#[doc(hidden)]
pub use overrides::is_namespace_pattern;
pub use overrides::{RetentionOverride, RetentionOverrides};
pub use recent_requests::RecentRequests;
pub use recipients::Recipients;
pub use records::{LifecycleKind, LifecycleRecord};
pub use revocations::{Revocation, Revoked};
pub use room_grant::RoomGrant;
pub use room_rules::RoomRules;
pub use session::{Member, Presence, Session};
pub use settings::{CrowdPolicy, Settings};
pub use source::Source;

//! The replicated state of one group: what Raft's log means. It is pure, and reads nothing but the
//! log: no clock, randomness, I/O, flags, tokio, metrics or hash order (docs/design.md, "Apply is
//! pure").
//!
//! [`GroupState::apply`] moves the state by one entry and reports [`Effect`]s in order; every
//! replica computes the same. Reading methods answer questions about the state at its position. A
//! clone is O(1): readers and snapshots work on clones while apply goes on.
//!
//! In reading order: the whole, and what it reports; settings, and which group has a namespace; a
//! namespace and what is in it; what else a group remembers; the operations; what apply does by
//! itself; what may be read; snapshots; the state of a cluster that is founded from another one's.

#![cfg_attr(test, allow(clippy::unwrap_used))]

mod group;

mod effect;

mod bucket;
mod overrides;
mod settings;

mod members;
mod namespace;
mod room;
mod session;

mod cursors;
mod keys;

mod producer;
mod records;
mod timers;

mod dated;
mod forgotten;
mod identified;
mod limited;
mod nodes;
mod revocations;

mod operations;

mod allowed;
mod connect;
mod crowded;
mod omitted;
mod publish;
mod resume;
mod sockets;

mod early;
mod lifecycle;
mod subscribers;
mod upkeep;

mod fate;
mod follow;
mod history;
mod owed;
mod pages;
mod query;

mod codec;
mod encoded_session;
mod encoding;
mod snapshot;

mod anew;
mod lineage;

#[cfg(test)]
mod costs;

pub use bucket::{BUCKET_COUNT, bucket_of, default_table};
pub use cursors::ACKNOWLEDGE_EXCEPT_MAX;
pub use effect::{
    AckRequest, Effect, Event, ExpiredSession, OpResult, Refusal, ResumeRefusal, Verdict,
};
pub use fate::{Fate, NamespaceCounts};
pub use follow::{FollowCursor, FollowItem, FollowPage, FollowQuery};
pub use group::{
    ApplyError, COMMAND_VERSION, FEATURE_LEVEL, GroupState, LEVEL_OF_BACKENDS, LEVEL_OF_GATEWAYS,
    LEVEL_OF_RIGHTS,
};
pub use history::{HistoryFrom, HistoryPage};
pub use nodes::GivenNode;
pub use overrides::{RetentionOverride, RetentionOverrides};
pub use owed::Owed;
pub use query::{Counts, Member, MembersPage, MembersQuery, Payload};
pub use records::{LifecycleKind, LifecycleRecord};
pub use session::{Presence, Session};
pub use settings::{CrowdPolicy, Settings};
pub use snapshot::SnapshotError;
pub use subscribers::SubscriberLimit;

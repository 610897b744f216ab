//! The released items of `roomcast::state`.

use roomcast_state::Feature;
pub use roomcast_state::compat::{Effect, OpResult, Refusal, Verdict};
pub use roomcast_state::public::{AckRequest, Event, RetentionOverrides, Settings};
pub use roomcast_state::{
    ACKNOWLEDGE_EXCEPT_MAX, ApplyError, BUCKET_COUNT, COMMAND_VERSION, Counts, CrowdPolicy,
    ExpiredSession, FEATURE_LEVEL, Fate, FollowCursor, FollowItem, FollowPage, FollowQuery,
    GivenNode, GroupState, HistoryFrom, HistoryPage, LifecycleKind, LifecycleRecord, Member,
    MembersPage, MembersQuery, NamespaceCounts, Owed, Payload, Presence, ResumeRefusal,
    RetentionOverride, Session, SnapshotError, SubscriberLimit, bucket_of, default_table,
};

/// The feature level that enables removing rooms on resume, token revocation and the limit on
/// sessions per identity.
pub const LEVEL_OF_RIGHTS: u32 = Feature::Permissions.level();

/// The feature level at which gateways register their addresses and the log assigns node ids.
pub const LEVEL_OF_GATEWAYS: u32 = Feature::Gateways.level();

/// The feature level at which every node understands the backend messages of `Welcome.level` 1.
pub const LEVEL_OF_BACKENDS: u32 = Feature::Backends.level();

//! The released items of `roomcast::state`.

pub use roomcast_state::compat::{Effect, OpResult, Refusal, Verdict};
pub use roomcast_state::public::{AckRequest, Event, RetentionOverrides, Settings};
pub use roomcast_state::{
    ACKNOWLEDGE_EXCEPT_MAX, ApplyError, BUCKET_COUNT, COMMAND_VERSION, Counts, CrowdPolicy,
    ExpiredSession, FEATURE_LEVEL, Fate, FollowCursor, FollowItem, FollowPage, FollowQuery,
    GivenNode, GroupState, HistoryFrom, HistoryPage, LEVEL_OF_BACKENDS, LEVEL_OF_GATEWAYS,
    LEVEL_OF_RIGHTS, LifecycleKind, LifecycleRecord, Member, MembersPage, MembersQuery,
    NamespaceCounts, Owed, Payload, Presence, ResumeRefusal, RetentionOverride, Session,
    SnapshotError, SubscriberLimit, bucket_of, default_table,
};

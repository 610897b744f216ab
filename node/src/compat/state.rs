//! The released items of `roomcast::state`.

pub use roomcast_state::{
    ACKNOWLEDGE_EXCEPT_MAX, AckRequest, ApplyError, BUCKET_COUNT, COMMAND_VERSION, Counts,
    CrowdPolicy, Effect, Event, ExpiredSession, FEATURE_LEVEL, Fate, FollowCursor, FollowItem,
    FollowPage, FollowQuery, GivenNode, GroupState, HistoryFrom, HistoryPage, LEVEL_OF_BACKENDS,
    LEVEL_OF_GATEWAYS, LEVEL_OF_RIGHTS, LifecycleKind, LifecycleRecord, Member, MembersPage,
    MembersQuery, NamespaceCounts, OpResult, Owed, Payload, Presence, Refusal, ResumeRefusal,
    RetentionOverride, RetentionOverrides, Session, Settings, SnapshotError, SubscriberLimit,
    Verdict, bucket_of, default_table,
};

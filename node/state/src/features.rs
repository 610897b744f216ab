//! The features that a rolling update enables, and the feature level of each
//! (docs/internals/design.md, "Rolling updates").
//!
//! This file alone orders the levels. Other code asks [`Features::has`].

/// The command format that this build writes and understands.
pub const COMMAND_VERSION: u32 = 1;

/// The highest feature level that this build understands.
pub const FEATURE_LEVEL: u32 = 11;

/// The highest level that apply accepts. The simulation rehearses the next rolling upgrade with one
/// more level, which has no rules.
pub(crate) const ACCEPTED_LEVEL_MAX: u32 = FEATURE_LEVEL + cfg!(feature = "rehearsal") as u32;

/// The lowest feature level at which a group serves. Lower levels are only replayed.
pub const SERVED_LEVEL_MIN: u32 = 11;

/// Behaviour that older builds lack. Apply ignores a feature's fields until the group has it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Feature {
    /// A resume removes forbidden rooms, tokens can be revoked, and the sessions per identity can
    /// be limited.
    Permissions,
    /// Gateways register their addresses, and the log assigns node ids.
    Gateways,
    /// Every node understands the backend messages of `Welcome.level` 1.
    Backends,
    /// A delayed move, connect or resume cannot damage a newer session. An event never counts as
    /// dropped for a subscriber that has it pinned.
    SafeResumes,
    /// Backends have channels, and the server can name long lists of target rooms.
    Channels,
    /// The users of one cluster are protected from each other: the replicated limits have shares,
    /// events can be deleted, and revocations can be lifted.
    UntrustedUsers,
    /// A join can replay earlier events, and a durable subscriber's loss is reported repeatedly.
    JoinReplays,
    /// Detaches, timers and reports spread their work over several entries.
    Slices,
    /// Rooms can have their own retention, and a join can replay a room's last events.
    RoomRules,
    /// Every replica serves thin gateways.
    ThinGateways,
    /// The state has a memory limit.
    MemoryLimits,
    /// Members send events without the rest of their entries.
    EventReads,
    /// The events that no member has any more are dropped.
    LostEvents,
    /// A log that may have been rolled back starts a new epoch.
    Epochs,
    /// The work of operations and of changed settings is bounded too.
    BoundedEntries,
    /// Other rooms cannot break what a room rule promises.
    ExactRules,
    /// Shortened retention settings have a grace period.
    Grace,
    /// Namespaces can be closed, purged and moved to another cell.
    Fences,
    /// The timers of a restored log wait for its epoch. Otherwise their lifecycle records are
    /// stored one entry late, and a snapshot of the entry in between lacks them.
    TimersAfterEpoch,
    /// Sessions have their own part of the state's memory, and a publish reserves the memory for
    /// the pins of all its durable subscribers.
    MemoryBudgets,
    /// Members respond to one query for all watched rooms of a gateway, and to one for all of its
    /// idle streams.
    SharedReads,
    /// An update for a thin gateway can refer to a name that it has already spelled out.
    SharedTexts,
    /// Every delayed connect or resume is rejected if it would affect a newer connection's session.
    LateAttempts,
    /// A session stores its removals from rooms, so that a replay can announce them.
    StoredRemovals,
    /// A session stores the events that its client has failed to receive.
    Trials,
    /// Readers are told of a gap where damage may have destroyed the end of the log.
    LostWrites,
    /// A revocation can be copied without covering newer tokens.
    ExactRevocations,
    /// A revocation of an identity also covers the sessions whose token names it.
    TokenSubjects,
    /// The server can publish for a socket that has ended.
    FormerSockets,
    /// A publish can name the idempotency keys of the publishes that must precede it.
    PublishOrder,
    /// The server can read one event, announce a deletion, and publish on behalf of a user.
    Moderation,
    /// A status has the time at which it was set.
    StatusTimes,
    /// Members respond to a query for the rooms that have events but no members.
    RoomSizes,
    /// Acknowledged events leave retention early only if the operator has asked for that.
    FullRetention,
    /// A full namespace accepts a deletion's notice, and a join's `last` does not count notices.
    Notices,
    /// Closing or opening a prefix keeps the more specific patterns within it.
    Suspensions,
    /// A retry can state its age, and is rejected if its key may have been forgotten.
    RetryAges,
    /// A handler's idempotency keys are apart from those of the client that it emits for.
    HandlerKeys,
    /// A session becomes recoverable only when its first connect handler has ended.
    SessionSetup,
    /// A revocation allows for an issuer's clock that is ahead, and a resume drops the grants whose
    /// signing key was removed.
    TokenEnds,
}

impl Feature {
    /// Returns the lowest level that has the feature. A released level never changes.
    #[must_use]
    pub const fn level(self) -> u32 {
        match self {
            Self::Permissions => 2,
            Self::Gateways => 3,
            Self::Backends => 4,
            Self::SafeResumes | Self::Channels => 5,
            Self::UntrustedUsers => 6,
            Self::JoinReplays => 7,
            Self::Slices | Self::RoomRules | Self::ThinGateways => 8,
            Self::MemoryLimits
            | Self::EventReads
            | Self::LostEvents
            | Self::Epochs
            | Self::BoundedEntries
            | Self::ExactRules
            | Self::Grace
            | Self::Fences => 9,
            Self::TimersAfterEpoch
            | Self::MemoryBudgets
            | Self::SharedReads
            | Self::SharedTexts
            | Self::LateAttempts
            | Self::StoredRemovals
            | Self::Trials
            | Self::LostWrites
            | Self::ExactRevocations
            | Self::TokenSubjects
            | Self::FormerSockets
            | Self::PublishOrder
            | Self::Moderation
            | Self::StatusTimes
            | Self::RoomSizes => 10,
            Self::FullRetention
            | Self::Notices
            | Self::Suspensions
            | Self::RetryAges
            | Self::HandlerKeys
            | Self::SessionSetup
            | Self::TokenEnds => 11,
        }
    }
}

/// The features that a group has enabled, or that a node supports.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Features {
    level: u32,
}

impl Features {
    /// Returns the features of a level.
    #[must_use]
    pub const fn of_level(level: u32) -> Self {
        Self { level }
    }

    /// Returns the level, for the log, the wire and messages.
    #[must_use]
    pub const fn level(self) -> u32 {
        self.level
    }

    /// Whether a feature is among these.
    #[must_use]
    pub const fn has(self, feature: Feature) -> bool {
        self.level >= feature.level()
    }
}

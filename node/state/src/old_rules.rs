//! The rules that a group follows only below some feature level.
//!
//! Stored logs have entries of old levels, and a replay must give what their releases gave. Where
//! apply differs, it has one branch on `replays(OldRule::…)`, which precedes today's rule. A reader
//! of today's rules can skip these branches, and every module named `old_rules`:
//!
//! - `group::old_rules`: the fields and operations that each level ignores, the bodies of the
//!   longer branches, and the conversions at a raise.
//! - `retention::old_rules`: the bodies that need the private fields of a namespace's events.
//!
//! A new level keeps the previous behaviour in the same way, until the group is raised. A rule is
//! deleted once no supported data directory can have its level.

/// A feature level, as apply sees it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct FeatureLevel(pub(crate) u32);

impl FeatureLevel {
    /// Whether an entry of this level is applied with an old rule.
    pub(crate) fn replays(self, rule: OldRule) -> bool {
        self.0 < rule.replaced_at()
    }

    /// Returns the rule if this level has it, for a component that does not know the level.
    pub(crate) fn replayed(self, rule: OldRule) -> Option<OldRule> {
        self.replays(rule).then_some(rule)
    }
}

/// A behaviour of apply that a later level has replaced.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum OldRule {
    /// A membership does not record that the server has made it.
    UnmarkedServerJoins,
    /// The server may name no more rooms than a client.
    FewServerTargets,
    /// A durable subscriber relies on what its rooms have dropped, although it has pinned events.
    PinsCountAsDropped,
    /// No limit has shares: the oldest event or key is evicted, and any identity may fill a limit.
    NoShares,
    /// A revocation that would end very many sessions is rejected.
    LimitedRevocations,
    /// A durable subscriber stores neither its loss nor its last resume.
    UnreportedLosses,
    /// One entry does all the work of its timers and detaches.
    UnslicedBacklog,
    /// One entry does all the work of its operations and of changed settings.
    UnboundedEntries,
    /// An event never loses the protection of a room rule, and deleted rooms share one gap bound.
    InexactRoomRules,
    /// Settings that retain less have no grace period.
    NoGracePeriods,
    /// A publish sets no memory aside.
    NoDeposits,
    /// Events and sessions share one memory budget, and a publish estimates its pins by a sample.
    OneMemoryBudget,
    /// The timers of a restored log do not wait for its epoch.
    TimersBeforeEpoch,
    /// A delayed connect or resume is accepted unless it takes something from a session.
    LateAttemptsAccepted,
    /// A session does not store its removals from rooms.
    UnstoredRemovals,
    /// A resume without progress puts no events under suspicion.
    NoTrials,
    /// The notice of a deletion needs memory, and counts among a room's last events.
    NoticesAreOrdinaryEvents,
    /// A handler's idempotency keys are those of its client.
    SharedHandlerKeys,
    /// A connected session can be resumed although it is not recoverable.
    UnrecoverableSessionsResume,
    /// Closing or opening a prefix overwrites the more specific patterns within it.
    PrefixesOverwritePatterns,
    /// Acknowledged events leave retention early by default.
    EarlyDropsByDefault,
    /// A trial has no report after its connection, and a connection without one resets the count.
    EveryBreakIsEvidence,
    /// An offset always contains its entry's index.
    NoJumps,
}

impl OldRule {
    /// Returns the first level without the rule. A released level never changes.
    const fn replaced_at(self) -> u32 {
        match self {
            Self::UnmarkedServerJoins => 2,
            Self::FewServerTargets | Self::PinsCountAsDropped => 5,
            Self::NoShares | Self::LimitedRevocations => 6,
            Self::UnreportedLosses => 7,
            Self::UnslicedBacklog => 8,
            Self::UnboundedEntries
            | Self::InexactRoomRules
            | Self::NoGracePeriods
            | Self::NoDeposits => 9,
            Self::OneMemoryBudget
            | Self::TimersBeforeEpoch
            | Self::LateAttemptsAccepted
            | Self::UnstoredRemovals
            | Self::NoTrials => 10,
            Self::NoticesAreOrdinaryEvents
            | Self::SharedHandlerKeys
            | Self::UnrecoverableSessionsResume
            | Self::PrefixesOverwritePatterns
            | Self::EarlyDropsByDefault
            | Self::EveryBreakIsEvidence
            | Self::NoJumps => 11,
        }
    }
}

//! The versions of the log and of snapshots: the command format, the feature levels and the
//! snapshot formats.

/// The command format that this build writes and understands.
pub const COMMAND_VERSION: u32 = 1;

/// The highest feature level that this build understands.
pub const FEATURE_LEVEL: u32 = 10;

/// The feature level that enables removing rooms on resume, token revocation and the limit on
/// sessions per identity. Below it, apply ignores those fields, as older builds do.
pub const LEVEL_OF_RIGHTS: u32 = 2;

/// The feature level at which gateways register their addresses and the log assigns node ids.
pub const LEVEL_OF_GATEWAYS: u32 = 3;

/// The feature level at which every node understands the backend messages of `Welcome.level` 1.
pub const LEVEL_OF_BACKENDS: u32 = 4;

/// The feature level at which a delayed move, connect or resume cannot damage a newer session, and
/// at which an event never counts as dropped for a subscriber that has it pinned.
pub(crate) const LEVEL_OF_SAFE_RESUMES: u32 = 5;

/// The feature level for backends' channels, and for the server's long lists of target rooms.
pub const LEVEL_OF_CHANNELS: u32 = 5;

/// The feature level that protects the users of one cluster from each other: shares of the
/// replicated limits, deleting events, and lifting revocations.
pub const LEVEL_OF_UNTRUSTED_USERS: u32 = 6;

/// The feature level at which a join can replay earlier events, and at which a durable
/// subscriber's loss is reported repeatedly.
pub const LEVEL_OF_JOIN_REPLAYS: u32 = 7;

/// The feature level at which detaches, timers and reports spread their work over several entries.
pub(crate) const LEVEL_OF_SLICES: u32 = 8;

/// The feature level at which rooms can have their own retention, and a join can replay a room's
/// last events.
pub const LEVEL_OF_ROOM_RULES: u32 = 8;

/// The feature level at which every replica serves thin gateways.
pub const LEVEL_OF_THIN_GATEWAYS: u32 = 8;

/// The feature level at which the state has a memory limit.
pub const LEVEL_OF_MEMORY_LIMITS: u32 = 9;

/// The feature level at which members send events without the rest of their entries.
pub const LEVEL_OF_EVENT_READS: u32 = 9;

/// The feature level at which the events that no member has any more are dropped.
pub const LEVEL_OF_LOST_EVENTS: u32 = 9;

/// The feature level at which a log that may have been rolled back starts a new epoch.
pub const LEVEL_OF_EPOCHS: u32 = 9;

/// The feature level at which the work of operations and of changed settings is bounded too.
pub(crate) const LEVEL_OF_BOUNDED_ENTRIES: u32 = 9;

/// The feature level at which other rooms cannot break what a room rule promises.
pub(crate) const LEVEL_OF_EXACT_RULES: u32 = 9;

/// The feature level at which shortened retention settings have a grace period.
pub const LEVEL_OF_GRACE: u32 = 9;

/// The feature level at which namespaces can be closed, purged and moved to another cell.
pub const LEVEL_OF_FENCES: u32 = 9;

/// The latest snapshot format. All older formats can still be read:
///
/// - 1 lacks `namespaces_max`.
/// - 2 lacks acknowledgement cursors.
/// - 3 lacks durable subscribers.
/// - 4 lacks lifecycle records and retention overrides.
/// - 5 lacks the features of [`LEVEL_OF_RIGHTS`].
/// - 6 lacks gateways and node ids.
/// - 7 lacks the lineage.
/// - 8 lacks the features of [`LEVEL_OF_UNTRUSTED_USERS`].
/// - 9 lacks join replays, and a subscriber's last resume and loss.
/// - 10 lacks the backlog and room rules.
/// - 11 lacks whether the log continues copies of disks, the memory limit, unfinished work and the
///   state of [`LEVEL_OF_EXACT_RULES`], [`LEVEL_OF_GRACE`] and [`LEVEL_OF_FENCES`].
///
/// Formats 5 to 11 are still written until the feature level is raised. Until then there is nothing
/// to add, and old and new nodes exchange and compare their snapshots.
///
/// Format 8 adds the lineage, and only a restored log uses it. Every replica of such a log starts
/// from a snapshot, so a build that would ignore the lineage never applies one of its entries.
pub(crate) const LATEST_FORMAT: u8 = 12;

/// The first format with the state of [`LEVEL_OF_EPOCHS`].
pub(crate) const FORMAT_OF_EPOCHS: u8 = 12;

/// The first format with the state of [`LEVEL_OF_MEMORY_LIMITS`].
pub(crate) const FORMAT_OF_MEMORY_LIMITS: u8 = 12;

/// The first format with the state of [`LEVEL_OF_BOUNDED_ENTRIES`].
pub(crate) const FORMAT_OF_BOUNDED_ENTRIES: u8 = 12;

/// The first format with the state of [`LEVEL_OF_EXACT_RULES`].
pub(crate) const FORMAT_OF_EXACT_RULES: u8 = 12;

/// The first format with the state of [`LEVEL_OF_GRACE`].
pub(crate) const FORMAT_OF_GRACE: u8 = 12;

/// The first format with the state of [`LEVEL_OF_FENCES`].
pub(crate) const FORMAT_OF_FENCES: u8 = 12;

/// The first format with the state of [`LEVEL_OF_SLICES`], and with room rules.
pub(crate) const FORMAT_OF_SLICES: u8 = 11;

/// The first format with the state of [`LEVEL_OF_JOIN_REPLAYS`].
pub(crate) const FORMAT_OF_JOIN_REPLAYS: u8 = 10;

/// The first format with the state of [`LEVEL_OF_UNTRUSTED_USERS`].
pub(crate) const FORMAT_OF_UNTRUSTED_USERS: u8 = 9;

pub(crate) const FORMAT_WITH_LINEAGE: u8 = 8;

pub(crate) const FORMAT_WITHOUT_LINEAGE: u8 = 7;

pub(crate) const FORMAT_WITHOUT_GATEWAYS: u8 = 6;

pub(crate) const FORMAT_WITHOUT_RIGHTS: u8 = 5;

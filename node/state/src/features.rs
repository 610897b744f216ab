//! The command version and the feature levels of this build (docs/internals/design.md, "Rolling
//! updates"). `old_rules` lists how the levels differ.

/// The command format that this build writes and understands.
pub const COMMAND_VERSION: u32 = 1;

/// The highest feature level that this build understands.
pub const FEATURE_LEVEL: u32 = 11;

/// The highest level that apply accepts. The simulation rehearses the next rolling upgrade with one
/// more level, which has no rules.
pub(crate) const ACCEPTED_LEVEL_MAX: u32 = FEATURE_LEVEL + cfg!(feature = "rehearsal") as u32;

/// The lowest feature level at which a group serves. Lower levels are only replayed.
pub const SERVED_LEVEL_MIN: u32 = 11;

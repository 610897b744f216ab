//! What apply does at the levels that are only replayed (see `node/state/src/old_rules.rs`). The
//! tests in `node/state/tests/state/replay/` pin all of it.
//!
//! - `commands`: removes from a command what its level did not understand.
//! - `attempts`: delayed resumes.
//! - `unbounded`: timers and evictions without a limit on their work, or without shares.
//! - `one_budget`: the memory limit without a separate budget for sessions.
//! - `raise`: converts the state when a rule ends.

mod attempts;
mod commands;
mod one_budget;
mod raise;
mod unbounded;

pub(super) use self::commands::omit_later_fields;

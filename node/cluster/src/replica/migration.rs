//! How far a replica has come from a feature level that is only replayed.
//!
//! 1. `Replaying`: the state applies old entries with their old rules, and has no encoding.
//! 2. `Raised`: it follows today's rules, but a restart would still replay old entries.
//! 3. `Done`: a snapshot after the raise is on disk, so the state may be served.
//!
//! The stage is not stored, because a restart derives it from the snapshot and the log.

use roomcast_platform::edge::is_planted;
use roomcast_platform::probe;
use roomcast_state::StateView;
use tokio::sync::watch;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Stage {
    Replaying,
    /// With the index of the raise.
    Raised(u64),
    /// Also before the bootstrap entry.
    #[default]
    Done,
}

/// The stage of one replica.
#[derive(Debug, Default)]
pub(crate) struct Migration(watch::Sender<Stage>);

impl Migration {
    /// Follows an applied entry.
    pub(super) fn applied(&self, state: &StateView) {
        let stage = *self.0.borrow();
        if state.is_outdated() {
            probe!("old entry replayed");
            self.0.send_replace(Stage::Replaying);
        } else if stage == Stage::Replaying {
            probe!("old level raised");
            self.0
                .send_replace(match is_planted("served-without-snapshot") {
                    true => Stage::Done,
                    false => Stage::Raised(state.position().index),
                });
        }
    }

    /// Follows a snapshot, which is already on disk.
    pub(super) fn restored(&self, state: &StateView) {
        probe!("old snapshot read", state.is_outdated());
        self.0.send_replace(match state.is_outdated() {
            true => Stage::Replaying,
            false => Stage::Done,
        });
    }

    /// Follows a snapshot that this node has written.
    pub(crate) fn snapshot_taken(&self, index: u64) {
        self.0.send_modify(|stage| {
            if matches!(*stage, Stage::Raised(raised) if raised <= index) {
                *stage = Stage::Done;
            }
        });
    }

    /// Waits until only the snapshot is missing.
    pub(crate) async fn needs_snapshot(&self) {
        let mut stages = self.0.subscribe();
        drop(stages.wait_for(|it| matches!(it, Stage::Raised(_))).await);
    }

    /// What the migration waits for; `None` if the state may be served.
    pub(crate) fn awaited(&self) -> Option<&'static str> {
        match *self.0.borrow() {
            Stage::Replaying => Some("a leader to raise the feature level"),
            Stage::Raised(_) => Some("a snapshot, which needs free disk space"),
            Stage::Done => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use roomcast_proto::command::{RaiseLevel, command::Body};
    use roomcast_state::{GroupState, SERVED_LEVEL_MIN};

    use super::*;
    use crate::propose::encode;
    use crate::testing::founding;

    fn bootstrapped(feature_level: u32) -> GroupState {
        let mut state = GroupState::new();
        state.apply_entry(1, &founding(feature_level)).unwrap();
        state
    }

    fn raised(state: &GroupState) -> GroupState {
        let (mut state, feature_level) = (state.clone(), SERVED_LEVEL_MIN);
        let raise = encode(Body::RaiseLevel(RaiseLevel { feature_level }));
        state.apply_entry(2, &raise).unwrap();
        state
    }

    #[test]
    fn an_old_state_is_served_only_after_a_snapshot_that_contains_the_raise() {
        for level in 0..SERVED_LEVEL_MIN {
            let (migration, old) = (Migration::default(), bootstrapped(level));
            migration.applied(&old);
            migration.snapshot_taken(1);
            assert!(migration.awaited().is_some(), "level {level}");
            assert!(migration.needs_snapshot().now_or_never().is_none());
            migration.applied(&raised(&old));
            migration.snapshot_taken(1);
            assert!(migration.needs_snapshot().now_or_never().is_some());
            assert!(migration.awaited().is_some());
            migration.snapshot_taken(2);
            assert_eq!(migration.awaited(), None);
        }
    }

    #[test]
    fn a_new_log_and_a_received_snapshot_need_no_snapshot() {
        let (migration, old) = (Migration::default(), bootstrapped(1));
        migration.applied(&bootstrapped(SERVED_LEVEL_MIN));
        assert_eq!(migration.awaited(), None);
        migration.restored(&old);
        assert!(migration.awaited().is_some());
        migration.restored(&raised(&old));
        assert_eq!(migration.awaited(), None);
    }
}

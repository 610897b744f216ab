//! The checks of all components, for tests and for the simulation. They visit the whole state.

use super::StateView;
use crate::invariant::ensure;
use crate::old_rules::OldRule;

impl StateView {
    /// Checks the invariants that hold between entries.
    ///
    /// # Errors
    /// Describes the first invariant that does not hold.
    pub fn check_invariants(&self) -> Result<(), String> {
        let may_lag = self.log.is_restored() && self.log.replays(OldRule::TimersBeforeEpoch);
        ensure!(
            may_lag || !self.records.has_staged(),
            "an entry has left lifecycle records unstored"
        );
        self.settings.check()?;
        self.document.check()?;
        self.access.check()?;
        self.records.check()?;
        self.sessions.check()?;
        self.producers.check(&self.sessions)?;
        self.namespaces.check(&self.sessions, &self.settings)
    }

    /// Like [`Self::check_invariants`], and checks each event's transitions since an earlier state.
    ///
    /// # Errors
    /// Describes the first invariant that does not hold.
    pub fn check_since(&self, before: &Self) -> Result<(), String> {
        for namespace in self.namespaces.iter() {
            if let Some(earlier) = before.namespaces.get(&namespace.name) {
                namespace
                    .events
                    .check_transitions(&earlier.events, before.position())?;
            }
        }
        self.check_invariants()
    }
}

//! The result of a lifecycle audit: counts, and descriptions of the first faults.

use std::fmt;

/// The maximum number of faults that are described. All faults are counted.
const EXAMPLES_MAX: usize = 12;

/// The counts of a run. With a correct server, all fault counts are zero.
#[derive(Debug, Clone, Default)]
pub struct LifecycleReport {
    /// Streams that the consumer opened.
    pub streams: u64,
    /// Sessions that their clients know.
    pub sessions: u64,
    /// Reported sessions that their clients never learned of.
    pub unclaimed: u64,
    /// Reported new sessions.
    pub connects: u64,
    /// Reported joins.
    pub joins: u64,
    /// Reported leaves.
    pub leaves: u64,
    /// Reported connection losses.
    pub aways: u64,
    /// Reported recoveries.
    pub backs: u64,
    /// Reported session ends, excluding expiries.
    pub disconnects: u64,
    /// Reported expiries of the resume window.
    pub expiries: u64,
    /// Events that happened but were not reported.
    pub lost: u64,
    /// Events that were reported more than once.
    pub doubled: u64,
    /// Events reported at a non-ascending position, outside their session's lifetime, or for a room
    /// that the session is not in.
    pub reordered: u64,
    /// Events that were reported but never happened.
    pub phantom: u64,
    /// Reports that events are no longer retained.
    pub gaps: u64,
    /// Descriptions of the first faults.
    pub examples: Vec<String>,
}

impl LifecycleReport {
    /// The faults with their names.
    #[must_use]
    pub fn faults(&self) -> [(&'static str, u64); 5] {
        [
            ("lost", self.lost),
            ("doubled", self.doubled),
            ("out of order", self.reordered),
            ("phantom", self.phantom),
            ("gaps", self.gaps),
        ]
    }

    /// Whether there is no fault.
    #[must_use]
    pub fn is_clean(&self) -> bool {
        self.faults().iter().all(|(_, count)| *count == 0)
    }

    /// Whether clients connected, joined, left and disconnected.
    #[must_use]
    pub fn has_traffic(&self) -> bool {
        let ends = self.disconnects + self.expiries;
        [self.connects, self.joins, self.leaves, ends]
            .iter()
            .all(|count| *count > 0)
    }

    /// Prints the counts, and asserts that there was traffic and no fault.
    ///
    /// # Panics
    /// When there is a fault, or when a kind of event never happened.
    pub fn assert_clean(&self, title: &str) {
        println!("{title}: {self}");
        let examples = self.examples.join("\n");
        assert!(self.is_clean(), "{title}: {self}\n{examples}");
        assert!(self.has_traffic(), "{title}: nothing happened: {self}");
    }

    pub(super) fn example(&mut self, text: impl FnOnce() -> String) {
        if self.examples.len() < EXAMPLES_MAX {
            self.examples.push(text());
        }
    }
}

impl fmt::Display for LifecycleReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} sessions and {} unclaimed, followed in {} streams: {} connects, {} joins, \
             {} leaves, {} aways, {} backs, {} disconnects, {} expiries",
            self.sessions,
            self.unclaimed,
            self.streams,
            self.connects,
            self.joins,
            self.leaves,
            self.aways,
            self.backs,
            self.disconnects,
            self.expiries
        )?;
        for (name, count) in self.faults() {
            write!(f, "; {count} {name}")?;
        }
        Ok(())
    }
}

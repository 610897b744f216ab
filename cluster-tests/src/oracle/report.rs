//! The result of an audit: counts, and descriptions of the first faults.

use std::fmt;

/// The maximum number of faults that are described. All faults are counted.
const EXAMPLES_MAX: usize = 12;

/// The counts of a run. With a correct server, all fault counts are zero.
#[derive(Debug, Clone, Default)]
pub struct Report {
    /// Events that publishers sent.
    pub published: u64,
    /// Publishes that were acknowledged.
    pub acknowledged: u64,
    /// Publishes that were rejected and not applied.
    pub refused: u64,
    /// Publishes with an unknown outcome.
    pub unknown: u64,
    /// Subscribers.
    pub subscribers: u64,
    /// Events received by all subscribers together.
    pub deliveries: u64,
    /// Events that a room member should have received but did not.
    pub lost: u64,
    /// Acknowledged events that a room member should have received but did not.
    pub undelivered: u64,
    /// Received again by the same subscriber.
    pub duplicated: u64,
    /// Events received out of log order. Also publishes that were sent after another one's
    /// acknowledgement but precede it in the log.
    pub reordered: u64,
    /// An event with two offsets, an offset with two events, or an offset of another log.
    pub disagreed: u64,
    /// Received by a subscriber that was not a member at the event's position.
    pub misplaced: u64,
    /// Received although never sent, or although rejected as not written.
    pub phantom: u64,
    /// Received with arguments that differ from those sent.
    pub corrupted: u64,
    /// Descriptions of the first faults.
    pub examples: Vec<String>,
}

impl Report {
    /// The faults with their names.
    #[must_use]
    pub fn faults(&self) -> [(&'static str, u64); 8] {
        [
            ("lost", self.lost),
            ("acknowledged but undelivered", self.undelivered),
            ("duplicated", self.duplicated),
            ("out of order", self.reordered),
            ("disagreed", self.disagreed),
            ("misplaced", self.misplaced),
            ("phantom", self.phantom),
            ("corrupted", self.corrupted),
        ]
    }

    /// Whether there is no fault.
    #[must_use]
    pub fn is_clean(&self) -> bool {
        self.faults().iter().all(|(_, count)| *count == 0)
    }

    /// Prints the counts, and asserts that there was traffic and no fault.
    ///
    /// # Panics
    /// When there is a fault, or when nothing was acknowledged or delivered.
    pub fn assert_clean(&self, title: &str) {
        println!("{title}: {self}");
        assert!(
            self.is_clean(),
            "{title}: {self}\n{}",
            self.examples.join("\n")
        );
        assert!(
            self.acknowledged > 0,
            "{title}: nothing was acknowledged: {self}"
        );
        assert!(
            self.deliveries > 0,
            "{title}: nothing was delivered: {self}"
        );
    }

    pub(super) fn example(&mut self, text: impl FnOnce() -> String) {
        if self.examples.len() < EXAMPLES_MAX {
            self.examples.push(text());
        }
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} published, {} acknowledged, {} refused, {} unknown; \
             {} deliveries to {} subscribers",
            self.published,
            self.acknowledged,
            self.refused,
            self.unknown,
            self.deliveries,
            self.subscribers
        )?;
        for (name, count) in self.faults() {
            write!(f, "; {count} {name}")?;
        }
        Ok(())
    }
}

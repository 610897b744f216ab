//! What clients count who get numbered events: each has to come once, in its order.

use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

/// Counts of one client, or of many.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Tally {
    /// Clients that listened.
    pub clients: u64,
    /// Events that were published, each acknowledged.
    pub published: u64,
    /// Publishes that were made again, with the same key.
    pub retried: u64,
    /// Events that came, each client's counted.
    pub received: u64,
    /// Never came.
    pub lost: u64,
    /// Came again.
    pub doubled: u64,
    /// Came behind a later one.
    pub swapped: u64,
    /// Connections that broke.
    pub broken: u64,
    /// Sessions that began anew after that, instead of going on.
    pub anew: u64,
    /// The longest time that a client was without a connection.
    pub away_max: Duration,
    /// Why publishing ended before its time.
    pub failure: Option<String>,
}

impl Tally {
    /// Whether something was published all the time, and every client got what it was owed.
    #[must_use]
    pub fn is_exact(&self) -> bool {
        let wrong = self.lost + self.doubled + self.swapped + self.anew;
        wrong == 0 && self.published > 0 && self.failure.is_none()
    }

    pub(super) fn add(&mut self, other: &Self) {
        self.clients += other.clients;
        self.received += other.received;
        self.lost += other.lost;
        self.doubled += other.doubled;
        self.swapped += other.swapped;
        self.broken += other.broken;
        self.anew += other.anew;
        self.away_max = self.away_max.max(other.away_max);
    }
}

impl fmt::Display for Tally {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} events published, {} of them tried again; {} clients received {}: {} lost, {} \
             doubled, {} out of order; {} connections broke, {} sessions began anew, {}.{} s away \
             at most",
            self.published,
            self.retried,
            self.clients,
            self.received,
            self.lost,
            self.doubled,
            self.swapped,
            self.broken,
            self.anew,
            self.away_max.as_secs(),
            self.away_max.subsec_millis() / 100,
        )?;
        match &self.failure {
            Some(failure) => write!(f, "; publishing has failed: {failure}"),
            None => Ok(()),
        }
    }
}

/// The numbers that one client has seen; they begin at 1.
#[derive(Debug, Default)]
pub(super) struct Numbers {
    /// The highest.
    last: u64,
    /// Lower ones that did not come yet.
    missing: BTreeSet<u64>,
}

impl Numbers {
    pub(super) fn see(&mut self, number: u64, tally: &mut Tally) {
        tally.received += 1;
        if number > self.last {
            self.missing.extend(self.last + 1..number);
            self.last = number;
        } else if self.missing.remove(&number) {
            tally.swapped += 1;
        } else {
            tally.doubled += 1;
        }
    }

    /// Whether everything up to the last number has come.
    pub(super) fn are_all(&self, last: u64) -> bool {
        self.last >= last && self.missing.is_empty()
    }

    /// How many up to the last number have not.
    pub(super) fn lost(&self, last: u64) -> u64 {
        self.missing.len() as u64 + last.saturating_sub(self.last)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_lost_doubled_or_swapped_is_counted_as_such() {
        let (mut numbers, mut tally) = (Numbers::default(), Tally::default());
        for number in [1, 2, 2, 5, 4, 6] {
            numbers.see(number, &mut tally);
        }
        assert_eq!((tally.received, tally.doubled, tally.swapped), (6, 1, 1));
        assert_eq!((numbers.lost(6), numbers.lost(8)), (1, 3));
        assert!(!numbers.are_all(6) && !tally.is_exact());
        numbers.see(3, &mut tally);
        assert!(numbers.are_all(6) && !numbers.are_all(7));
    }
}

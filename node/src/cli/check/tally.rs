//! Counts lost, duplicated and reordered events, using their sequence numbers.

use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

/// The delivery counts of one client, or their sum over many clients.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Tally {
    /// Receiving clients.
    pub(crate) clients: u64,
    /// Events that were published and acknowledged.
    pub(crate) published: u64,
    /// Publishes that were retried with the same idempotency key.
    pub(crate) retried: u64,
    /// Events received, summed over all clients.
    pub(crate) received: u64,
    /// Events that never arrived.
    pub(crate) lost: u64,
    /// Events that arrived more than once.
    pub(crate) doubled: u64,
    /// Events that arrived after a later event.
    pub(crate) swapped: u64,
    /// Disconnects.
    pub(crate) broken: u64,
    /// Reconnects that got a new session instead of recovering the old one.
    pub(crate) unrecovered: u64,
    /// The longest time that a client was disconnected.
    pub(crate) away_max: Duration,
    /// Why publishing stopped early.
    pub(crate) failure: Option<String>,
}

impl Tally {
    /// Whether publishing never failed, and every client recovered its session and received each
    /// event once and in order.
    #[must_use]
    pub(crate) fn is_exact(&self) -> bool {
        let wrong = self.lost + self.doubled + self.swapped + self.unrecovered;
        wrong == 0 && self.published > 0 && self.failure.is_none()
    }

    pub(super) fn add(&mut self, other: &Self) {
        self.clients += other.clients;
        self.received += other.received;
        self.lost += other.lost;
        self.doubled += other.doubled;
        self.swapped += other.swapped;
        self.broken += other.broken;
        self.unrecovered += other.unrecovered;
        self.away_max = self.away_max.max(other.away_max);
    }
}

impl fmt::Display for Tally {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} events published ({} retried); {} clients received {}: {} lost, {} duplicated, {} \
             out of order; {} disconnects, {} sessions not recovered, longest outage {}.{} s",
            self.published,
            self.retried,
            self.clients,
            self.received,
            self.lost,
            self.doubled,
            self.swapped,
            self.broken,
            self.unrecovered,
            self.away_max.as_secs(),
            self.away_max.subsec_millis() / 100,
        )?;
        match &self.failure {
            Some(failure) => write!(f, "; publishing failed: {failure}"),
            None => Ok(()),
        }
    }
}

/// The sequence numbers that one client has received. They start at 1.
#[derive(Debug, Default)]
pub(super) struct Sequence {
    /// The highest number received.
    last: u64,
    /// Lower numbers that have not arrived yet.
    missing: BTreeSet<u64>,
}

impl Sequence {
    pub(super) fn record(&mut self, number: u64, tally: &mut Tally) {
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

    /// Whether all numbers up to `last` have arrived.
    pub(super) fn is_complete(&self, last: u64) -> bool {
        self.last >= last && self.missing.is_empty()
    }

    /// How many numbers up to `last` have not arrived.
    pub(super) fn lost(&self, last: u64) -> u64 {
        self.missing.len() as u64 + last.saturating_sub(self.last)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lost_duplicate_and_reordered_events_are_counted_separately() {
        let (mut numbers, mut tally) = (Sequence::default(), Tally::default());
        for number in [1, 2, 2, 5, 4, 6] {
            numbers.record(number, &mut tally);
        }
        assert_eq!((tally.received, tally.doubled, tally.swapped), (6, 1, 1));
        assert_eq!((numbers.lost(6), numbers.lost(8)), (1, 3));
        assert!(!numbers.is_complete(6) && !tally.is_exact());
        numbers.record(3, &mut tally);
        assert!(numbers.is_complete(6) && !numbers.is_complete(7));
    }
}

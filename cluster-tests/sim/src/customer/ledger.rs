//! Records the outcome of each of a customer's publishes, and what each session has received.

use std::collections::BTreeSet;

use roomcast_cluster_tests::offset::Offset;

/// An event's position and its number.
type Event = (Offset, u64);

#[derive(Default)]
pub(super) struct Ledger {
    pub(super) count: u64,
    /// The publishes that were reported as not applied.
    pub(super) rejected: BTreeSet<u64>,
    /// The events that either cell has acknowledged, delivered or listed.
    stored: BTreeSet<Event>,
    sessions: Vec<Session>,
}

#[derive(Default)]
struct Session {
    /// The position of the first acknowledged join.
    joined: Option<Offset>,
    received: Vec<Event>,
}

/// A new cell has another epoch, but continues the indexes of its backup.
fn position(offset: &str) -> Offset {
    let offset = Offset::parse(offset).expect("a valid offset");
    Offset { epoch: 0, ..offset }
}

impl Ledger {
    pub(super) fn next_number(&mut self) -> u64 {
        self.count += 1;
        self.count
    }

    pub(super) fn stored(&mut self, number: u64, offset: &str) {
        self.stored.insert((position(offset), number));
    }

    pub(super) fn new_session(&mut self) -> usize {
        self.sessions.push(Session::default());
        self.sessions.len() - 1
    }

    pub(super) fn joined(&mut self, session: usize, offset: &str) {
        self.sessions[session]
            .joined
            .get_or_insert(position(offset));
    }

    pub(super) fn has_joined(&self, session: usize) -> bool {
        self.sessions[session].joined.is_some()
    }

    pub(super) fn received(&mut self, session: usize, number: u64, offset: &str) {
        self.stored(number, offset);
        self.sessions[session]
            .received
            .push((position(offset), number));
    }

    pub(super) fn has_later(&self, session: usize, number: u64) -> bool {
        self.sessions[session]
            .received
            .iter()
            .any(|it| it.1 > number)
    }

    pub(super) fn check(&self) -> Result<(), String> {
        let mut numbers = BTreeSet::new();
        for (at, number) in &self.stored {
            if self.rejected.contains(number) {
                return Err(format!("the rejected publish {number} is stored at {at}"));
            }
            if !numbers.insert(number) {
                return Err(format!("publish {number} is stored again at {at}"));
            }
        }
        for Session { joined, received } in &self.sessions {
            let (Some(first), Some(last)) = (received.first(), received.iter().max()) else {
                continue;
            };
            let is_due = |it: &&Event| *it >= first || joined.is_some_and(|at| it.0 > at);
            let due = self.stored.range(..=*last).filter(is_due);
            let due = Vec::from_iter(due.map(|it| it.1));
            let received = Vec::from_iter(received.iter().map(|it| it.1));
            if received != due {
                return Err(format!(
                    "a session received {received:?} instead of {due:?}"
                ));
            }
        }
        Ok(())
    }
}

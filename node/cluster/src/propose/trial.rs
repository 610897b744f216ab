//! Weighs the outcome of an event's trial, and records it (see `socket::trials`).
//!
//! An unreliable link can end any connection, so a broken one costs only one of the event's many
//! attempts. A failure that points to the event costs more. A success restores all attempts, and so
//! does a connection that lasts.

use std::sync::{Arc, Weak};
use std::time::Duration;

use roomcast_engine::{NoPong, TestTurn};
use roomcast_proto::command::{self, op::Kind};
use roomcast_types::ids::Position;
use tokio::time::sleep;

use super::disconnection::socket_ref;
use super::submissions::Submissions;
use crate::socket::LocalSocket;
use crate::socket::trials::Suspect;

/// Even if four of five transfers break, only one event in 70,000 uses these up. A proxy that cuts
/// every large frame blocks an unmodified client for about a minute.
const ATTEMPTS: u32 = 50;
/// The cost of a rejection. It takes two, because the first trial of a page may not be alone.
const REJECTION_COST: u32 = ATTEMPTS.div_ceil(2);
/// The cost of a large event that has not arrived within the heartbeat. It takes four, because a
/// link that falls silent looks like a slow one.
const TIMEOUT_COST: u32 = ATTEMPTS.div_ceil(4);
/// How long a connection must last to erase the earlier failures. Its client has this long to read
/// past an undeliverable event.
const FORGET_AFTER: Duration = Duration::from_secs(30);

/// An event whose receipt the client has yet to confirm. The connection does not move meanwhile.
#[derive(Debug)]
pub struct Trial {
    socket: Arc<LocalSocket>,
    submissions: Weak<Submissions>,
    suspect: Suspect,
    /// Without the turn, a failure costs nothing, and only makes the next connection take turns.
    turn: Option<TestTurn>,
    is_confirmed: bool,
}

impl Trial {
    /// Counts the trial as broken from its start, because this node may crash. The event need not
    /// wait for that entry: without it, the event merely gets another attempt.
    pub(crate) fn begin(
        socket: &Arc<LocalSocket>,
        submissions: Weak<Submissions>,
        suspect: Suspect,
        turn: Option<TestTurn>,
    ) -> Self {
        socket.ack_opened();
        let trial = Self {
            socket: Arc::clone(socket),
            submissions,
            suspect,
            turn,
            is_confirmed: false,
        };
        trial.charge(u32::from(trial.turn.is_some()));
        trial
    }

    /// Waits until the client has read all that was queued. Returns false if the connection closes
    /// first.
    pub async fn finish(mut self) -> bool {
        self.is_confirmed = self.socket.session.round_trip().await;
        if self.is_confirmed && self.suspect.exceeds_parser {
            self.socket.note_lenient_parser();
        }
        self.is_confirmed
    }

    /// Returns the whole cost of the trial, or `None` if the client has accepted the event.
    fn cost(&self) -> Option<u32> {
        let suspect = &self.suspect;
        if self.is_confirmed {
            // Before 4.8, the JavaScript client still answers PINGs after a parse error. The offset
            // of its next resume deletes the record of an event that it has accepted.
            let is_open = suspect.exceeds_parser && suspect.sent_at.is_some();
            return is_open.then_some(REJECTION_COST);
        }
        let ending = self.turn.as_ref().and(self.socket.session.no_pong());
        Some(match ending {
            Some(NoPong::Rejected) => REJECTION_COST,
            Some(NoPong::Closed) if suspect.exceeds_parser => REJECTION_COST,
            Some(NoPong::TimedOut) if suspect.is_large => TIMEOUT_COST,
            _ => 1,
        })
    }

    fn charge(&self, cost: u32) {
        let operation = command::Trial {
            attempts_max: ATTEMPTS,
            cost,
            exceeds_parser: self.suspect.exceeds_parser,
            sent_at: self.suspect.sent_at.map(encoded),
            ..deletion(&self.socket, self.suspect.event)
        };
        submit(&self.submissions, &self.socket, operation);
    }
}

/// Records the outcome, also of a trial whose socket has stopped.
impl Drop for Trial {
    fn drop(&mut self) {
        match self.cost() {
            Some(1) => {}
            Some(cost) => self.charge(cost - 1),
            None => {
                let operation = deletion(&self.socket, self.suspect.event);
                submit(&self.submissions, &self.socket, operation);
            }
        }
        self.socket.ack_closed();
    }
}

/// Erases the failures of a socket's earlier connections, if its own connection lasts.
pub(crate) async fn forget_failures(socket: Arc<LocalSocket>, submissions: Weak<Submissions>) {
    let lasted = socket.unless_stopped(async {
        sleep(FORGET_AFTER).await;
        // A trial on a slow link may still fail.
        TestTurn::take(&socket.session).await
    });
    if let (Ok(Some(_turn)), false) = (lasted.await, socket.session.is_closed()) {
        for event in socket.forget_failures() {
            submit(&submissions, &socket, deletion(&socket, event));
        }
    }
}

/// Returns the operation that deletes an event's record.
fn deletion(socket: &LocalSocket, event: Position) -> command::Trial {
    command::Trial {
        socket: Some(socket_ref(socket)),
        event: Some(encoded(event)),
        ..command::Trial::default()
    }
}

fn encoded(Position { index, op }: Position) -> command::Position {
    command::Position { index, op }
}

fn submit(submissions: &Weak<Submissions>, socket: &LocalSocket, operation: command::Trial) {
    if let Some(submissions) = submissions.upgrade() {
        submissions.submit_reliably(socket, Kind::Trial(operation));
    }
}

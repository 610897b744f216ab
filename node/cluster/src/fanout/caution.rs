//! Slows a replay down where the client's previous connection has failed.
//!
//! The first of those events, and each large one, is sent on trial (see `socket::trials`). The
//! others are sent in small portions, each after the client has confirmed the previous one. A slow
//! link therefore makes progress, even if it would take too long for one long-polling response.

use std::sync::{Arc, Weak};

use roomcast_engine::TestTurn;
use roomcast_state::Event;
use roomcast_types::ids::Position;

use crate::propose::submissions::Submissions;
use crate::propose::trial::Trial;
use crate::socket::parser_limits::Place;
use crate::socket::payloads::payload_bytes;
use crate::socket::trials::{SLOW_LINK_BYTES, Treatment, is_large};
use crate::socket::{Interrupted, LocalSocket};

/// What one catch-up knows of its client's progress.
#[derive(Debug)]
pub(super) struct Caution {
    socket: Arc<LocalSocket>,
    submissions: Weak<Submissions>,
    has_sent_event: bool,
    /// The payload that was sent after the last round trip. `None` before the first round trip.
    unconfirmed_bytes: Option<usize>,
    /// Whether the next event is suspect, and waits for the connection's turn.
    needs_turn: bool,
    turn: Option<TestTurn>,
    trial: Option<Trial>,
}

impl Caution {
    pub(super) fn new(socket: Arc<LocalSocket>, submissions: Weak<Submissions>) -> Self {
        Self {
            socket,
            submissions,
            has_sent_event: false,
            unconfirmed_bytes: None,
            needs_turn: false,
            turn: None,
            trial: None,
        }
    }

    /// Returns the treatment of the next event, which the replay sends at position `at`.
    ///
    /// # Errors
    /// [`Interrupted::Unconfirmed`] if [`Self::confirm`] must come first.
    pub(super) fn examine(
        &mut self,
        (event, at): (&Event, Position),
        shows_sender: bool,
    ) -> Result<Treatment, Interrupted> {
        let failures = self.socket.failures.as_ref();
        let is_suspect = failures.is_some_and(|failures| at < failures.suspect_before);
        let needs_trial = is_suspect && (!self.has_sent_event || is_large(event));
        let place = match at == event.position {
            true => Place::InOrder,
            false => Place::Join(at),
        };
        let treatment = (self.socket).treatment(event, place, shows_sender, needs_trial);
        self.needs_turn = matches!(treatment, Treatment::Try(_));
        if !self.needs_turn {
            self.turn = None;
        } else if self.turn.is_none() {
            self.turn = TestTurn::try_take(&self.socket.session);
        }
        let needs_confirmation = match treatment {
            Treatment::Try(_) => self.turn.is_none() || self.unconfirmed_bytes != Some(0),
            Treatment::Send => is_suspect && self.unconfirmed_bytes > Some(SLOW_LINK_BYTES),
            Treatment::Skip => false,
        };
        match needs_confirmation {
            true => Err(Interrupted::Unconfirmed),
            false => Ok(treatment),
        }
    }

    /// Records that an event, or the notice in its place, is in the outbox.
    ///
    /// # Errors
    /// [`Interrupted::Unconfirmed`] if the event is on trial.
    pub(super) fn sent(&mut self, event: &Event, treatment: Treatment) -> Result<(), Interrupted> {
        if treatment == Treatment::Skip {
            return Ok(());
        }
        self.has_sent_event = true;
        if let Some(bytes) = &mut self.unconfirmed_bytes {
            *bytes += payload_bytes(event);
        }
        let Treatment::Try(suspect) = treatment else {
            return Ok(());
        };
        let (submissions, turn) = (self.submissions.clone(), self.turn.take());
        self.trial = Some(Trial::begin(&self.socket, submissions, suspect, turn));
        Err(Interrupted::Unconfirmed)
    }

    /// Waits until the client has read all that it was sent.
    ///
    /// # Errors
    /// [`Interrupted::Stopped`].
    pub(super) async fn confirm(&mut self) -> Result<(), Interrupted> {
        let (socket, trial) = (&self.socket, self.trial.take());
        let confirmed = socket.unless_stopped(async {
            if let Some(trial) = trial {
                return trial.finish().await;
            }
            if self.needs_turn && self.turn.is_none() {
                self.turn = TestTurn::take(&socket.session).await;
            }
            socket.session.round_trip().await
        });
        self.unconfirmed_bytes = Some(0);
        confirmed.await?.then_some(()).ok_or(Interrupted::Stopped)
    }
}

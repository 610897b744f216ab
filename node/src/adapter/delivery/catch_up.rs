//! Brings a socket that resumed or fell behind from its position to the fan-out's: page by page, at
//! the pace of its transport, each event judged by rooms and excepts at the event's own position.
//! Holds a page of positions and a few entries while it reads, and nothing while it waits for the
//! transport.

use std::sync::Arc;
use std::time::Duration;

use super::encoded::Encoded;
use super::fanout::Progress;
use super::history::History;
use super::replica::Replica;
use super::socket::{Advanced, Interrupted, LocalSocket};
use roomcast_core::ids::{GroupId, Position};
use roomcast_core::limits;
use roomcast_engine::CloseReason;
use roomcast_state::GroupState;

/// Pause when the fan-out has seen an event that its published position does not cover yet.
const PROGRESS_PAUSE: Duration = Duration::from_micros(200);

/// One socket's catch-up.
pub(crate) struct CatchUp {
    pub(crate) group: GroupId,
    pub(crate) replica: Arc<Replica>,
    pub(crate) history: History,
    pub(crate) progress: Arc<Progress>,
    pub(crate) socket: Arc<LocalSocket>,
}

impl CatchUp {
    /// Runs to the end; closes the transport when the replay cannot be completed, never plays
    /// short.
    pub(crate) async fn run(self, start: Position) {
        let catching_up = roomcast_base::metrics::catching_up();
        catching_up.increment(1.0);
        let replayed = self.replay(start).await;
        catching_up.decrement(1.0);
        if let Err(Interrupted::Failed(reason)) = replayed {
            tracing::info!(
                group = self.group,
                ?reason,
                "a replay cannot go on: closing the transport"
            );
            self.socket.session.close(reason);
        }
    }

    async fn replay(&self, start: Position) -> Result<(), Interrupted> {
        let mut cursor = start;
        let mut wanted = 0;
        loop {
            // Whoever never reads is waited for here: it costs a cursor and its full outbox.
            self.socket.space(wanted).await?;
            wanted = match self.step(&mut cursor).await {
                Ok(Advanced::Live) => return Ok(()),
                Ok(Advanced::Behind { .. }) => 0,
                Err(Interrupted::Full(bytes)) => bytes,
                Err(interrupted) => return Err(interrupted),
            };
        }
    }

    /// One page, as far as it fits the outbox now.
    async fn step(&self, cursor: &mut Position) -> Result<Advanced, Interrupted> {
        let advanced = self.socket.advance(*cursor)?;
        let Advanced::Behind { after, through } = advanced else {
            return Ok(advanced);
        };
        *cursor = after;
        // Never beyond the fan-out: answers up to its position are held or sent already. Nor beyond
        // what the log counts as applied, which follows a moment later.
        let readable = Position::new(self.history.applied(), u32::MAX);
        let through = self.progress.position().min(readable).min(through);
        let view = self.replica.view();
        let (id, generation) = (&self.socket.id, self.socket.generation);
        let owed = view.owed(id, generation, after, limits::REPLAY_PAGE_EVENTS);
        // Taken over, away or ended: this socket gets nothing more.
        let owed = owed.ok_or(Interrupted::Stopped)?;
        if owed.lost {
            // Retention took an event before it was replayed.
            return Err(Interrupted::Failed(CloseReason::SlowConsumer));
        }
        let mut due = owed.positions;
        due.retain(|at| *at <= through);
        if due.len() < limits::REPLAY_PAGE_EVENTS {
            self.socket.hold_live();
        }
        let mut rest = due.as_slice();
        while !rest.is_empty() {
            let (page, later) = rest.split_at(in_entries(rest, limits::REPLAY_READ_ENTRIES));
            self.play(&view, page, cursor).await?;
            rest = later;
        }
        *cursor = owed.through.min(through).max(*cursor);
        if due.is_empty() {
            tokio::time::sleep(PROGRESS_PAUSE).await;
        }
        Ok(advanced)
    }

    /// Plays these, and moves the cursor with each.
    async fn play(
        &self,
        view: &GroupState,
        due: &[Position],
        cursor: &mut Position,
    ) -> Result<(), Interrupted> {
        let events = self.history.events(due).await;
        // Neither this node nor another one has their bytes.
        let events = events.map_err(|_| Interrupted::Failed(CloseReason::NoQuorum))?;
        for event in events {
            if view.is_excepted(&self.socket.id, &event.except, event.position) {
                continue;
            }
            let mut encoded = Encoded::new(&event, self.replica.epoch(), self.socket.parser);
            let frames = encoded.frames(self.socket.recoverable);
            self.socket.deliver_replayed(event.position, &frames)?;
            roomcast_base::metrics::replayed().increment(1);
            *cursor = event.position;
        }
        Ok(())
    }
}

/// How many of the ascending positions lie in the first `count` entries.
fn in_entries(positions: &[Position], count: usize) -> usize {
    let entries = positions.chunk_by(|a, b| a.index == b.index);
    entries.take(count).map(<[Position]>::len).sum()
}

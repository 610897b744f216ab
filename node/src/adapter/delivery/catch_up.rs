//! Replays events from the Raft log to a socket that resumed or fell behind.
//!
//! The replay runs page by page, at the pace of the transport, until it reaches the fan-out. Each
//! event is matched against the socket's rooms as they were at the event's position. The task holds
//! one page of positions and a few entries while it reads, and nothing while it waits for the
//! transport.

use std::sync::Arc;
use std::time::Duration;

use roomcast_base::edge::is_planted;
use roomcast_core::ids::{GroupId, Position};
use roomcast_core::limits;
use roomcast_engine::CloseReason;
use roomcast_state::GroupState;

use super::encoded::Encoded;
use super::fanout::Progress;
use super::history::History;
use super::meta::MetaView;
use super::replica::Replica;
use super::socket::{Advanced, Interrupted, LocalSocket};

/// The pause when the fan-out has seen an event but has not yet published its new position.
const PROGRESS_PAUSE: Duration = Duration::from_micros(200);

/// The catch-up task of one socket.
pub(crate) struct CatchUp {
    pub(crate) group: GroupId,
    pub(crate) replica: Arc<Replica>,
    pub(crate) history: History,
    pub(crate) progress: Arc<Progress>,
    pub(crate) socket: Arc<LocalSocket>,
}

impl CatchUp {
    /// Runs the replay. If it cannot be completed, closes the transport rather than skip events.
    pub(crate) async fn run(self, start: Position) {
        let catching_up = roomcast_base::metrics::catching_up();
        catching_up.increment(1.0);
        let replayed = self.replay(start).await;
        catching_up.decrement(1.0);
        if let Err(Interrupted::Failed(reason)) = replayed {
            tracing::info!(
                group = self.group,
                ?reason,
                "closing the transport because the replay cannot continue"
            );
            self.socket.session.close(reason);
        }
    }

    async fn replay(&self, start: Position) -> Result<(), Interrupted> {
        let mut cursor = start;
        if is_planted("replay-starts-late") {
            cursor.index += 1;
        }
        let mut wanted = 0;
        loop {
            // A client that never reads waits here. It costs only a cursor and its full outbox.
            self.socket.space(wanted).await?;
            wanted = match self.step(&mut cursor).await {
                Ok(Advanced::Live) => return Ok(()),
                Ok(Advanced::Behind { .. }) => 0,
                Err(Interrupted::Full(bytes)) => bytes,
                Err(interrupted) => return Err(interrupted),
            };
        }
    }

    /// Replays one page, or as much of it as fits into the outbox.
    async fn step(&self, cursor: &mut Position) -> Result<Advanced, Interrupted> {
        let advanced = self.socket.advance(*cursor)?;
        let Advanced::Behind { after, through } = advanced else {
            return Ok(advanced);
        };
        *cursor = after;
        // Do not pass the fan-out: only acknowledgements up to its position are already buffered or
        // sent. Do not pass the Raft log's applied index either, which trails it slightly.
        let readable = Position::new(self.history.applied(), u32::MAX);
        let through = self.progress.position().min(readable).min(through);
        let view = self.replica.view();
        let (id, generation) = (&self.socket.id, self.socket.generation);
        let pending = view.owed(id, generation, after, limits::REPLAY_PAGE_EVENTS);
        // The session was taken over, disconnected or ended, so this socket gets nothing more.
        let pending = pending.ok_or(Interrupted::Stopped)?;
        if pending.lost && !is_planted("replay-skips-dropped-events") {
            // Retention removed an event before it was replayed.
            return Err(Interrupted::Failed(CloseReason::SlowConsumer));
        }
        let mut due = pending.positions;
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
        *cursor = pending.through.min(through).max(*cursor);
        if due.is_empty() {
            tokio::time::sleep(PROGRESS_PAUSE).await;
        }
        Ok(advanced)
    }

    /// Delivers the events at these positions, and advances the cursor after each one.
    async fn play(
        &self,
        view: &GroupState,
        due: &[Position],
        cursor: &mut Position,
    ) -> Result<(), Interrupted> {
        let events = self.history.events(due).await;
        // Neither this node nor a peer has the events.
        let events = events.map_err(|_| Interrupted::Failed(CloseReason::NoQuorum))?;
        for (event, source) in events {
            if view.is_excepted(&self.socket.id, &event.except, event.position) {
                continue;
            }
            let mut encoded = Encoded::new(&event, self.replica.epoch(), self.socket.parser);
            let own_rooms = || view.rooms_at(&self.socket.id, &event.rooms, event.position);
            let frames = match MetaView::of(&self.socket, &event, own_rooms) {
                Some(meta) => encoded.with_meta(meta, &source, self.socket.recoverable, None),
                None => encoded.frames(self.socket.recoverable),
            };
            self.socket.deliver_replayed(event.position, &frames)?;
            roomcast_base::metrics::replayed().increment(1);
            *cursor = event.position;
        }
        Ok(())
    }
}

/// Counts how many of the ascending positions lie in the first `count` entries.
fn in_entries(positions: &[Position], count: usize) -> usize {
    let entries = positions.chunk_by(|a, b| a.index == b.index);
    entries.take(count).map(<[Position]>::len).sum()
}

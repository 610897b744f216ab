//! Replays events from the Raft log to a socket that resumed, fell behind, or joined rooms with a
//! starting point.
//!
//! The replay runs page by page, at the pace of the transport, until it reaches the fan-out. Each
//! event is matched against the socket's rooms as they were at the event's position. The task holds
//! one page while it reads, and nothing while it waits for the transport.
//!
//! Near the end of a replay, new events are buffered for the socket, up to a limit. The end of the
//! replay then stays fixed until the replay reaches it. If the limit is exceeded, the buffer is
//! discarded and the replay reads those events from the log too. Without this buffer, a socket in a
//! busy room might never become live.

use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::FutureExt;
use roomcast_engine::CloseReason;
use roomcast_platform::edge::is_planted;
use roomcast_proto::command::{self, TrimReplay, op::Kind};
use roomcast_proto::offset::Offset;
use roomcast_state::queries::{Replay, ReplayPage};
use roomcast_state::{Event, Owed, ReplayPoint, Session};
use roomcast_types::ids::{GroupId, Position};
use roomcast_types::limits;
use serde_json::json;
use tokio::time::Instant;

use super::Progress;
use super::caution::Caution;
use crate::propose::disconnection::socket_ref;
use crate::propose::submissions::Submissions;
use crate::replica::Replica;
use crate::replica::history::History;
use crate::replica::queries::Queries;
use crate::replica::remote::Wait;
use crate::socket::encoded::Encoded;
use crate::socket::meta::MetaView;
use crate::socket::trials::Treatment;
use crate::socket::{Advanced, Interrupted, LocalSocket};

/// The pause when the fan-out has seen an event but has not yet published its new position.
const PROGRESS_PAUSE: Duration = Duration::from_micros(200);

/// The pause for each event that a join replay skips. The transport does not slow those down.
const SKIP_PAUSE: Duration = Duration::from_micros(50);

/// How long a replay waits for an event that no member provides. The members establish a loss
/// within this time. Until then, a resume on another node would stop at the same event.
const UNREADABLE_WAIT_MAX: Duration = Duration::from_secs(30);
const UNREADABLE_PAUSE: Duration = Duration::from_secs(1);

/// The catch-up task of one socket.
pub(crate) struct CatchUp {
    pub(crate) group: GroupId,
    pub(crate) replica: Arc<Replica>,
    pub(crate) history: Arc<History>,
    pub(crate) queries: Arc<Queries>,
    pub(crate) progress: Arc<Progress>,
    pub(crate) submissions: Weak<Submissions>,
    pub(crate) socket: Arc<LocalSocket>,
}

impl CatchUp {
    /// Runs the replay. If it cannot be completed, closes the transport rather than skip events.
    pub(crate) async fn run(self, start: Position) {
        let catching_up = roomcast_platform::metrics::catching_up();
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
        let (mut wanted, mut examined) = (0, ReplayPoint::default());
        let mut caution = Caution::new(Arc::clone(&self.socket), self.submissions.clone());
        let mut unreadable_since = None;
        loop {
            // A client that never reads waits here. It costs only a cursor and its full outbox.
            self.socket.space(wanted).await?;
            let step = self.step(&mut cursor, &mut examined, &mut caution).await;
            let since = unreadable_since.take();
            wanted = match step {
                Ok(Advanced::Live) => return Ok(()),
                Ok(Advanced::Behind { .. }) => 0,
                Err(Interrupted::Full(bytes)) => bytes,
                // Boxed, because few replays wait for their client.
                Err(Interrupted::Unconfirmed) => Box::pin(caution.confirm()).await.map(|()| 0)?,
                Err(Interrupted::Unreadable) => {
                    let since = unreadable_since.insert(since.unwrap_or_else(Instant::now));
                    if since.elapsed() >= UNREADABLE_WAIT_MAX {
                        return Err(Interrupted::Failed(CloseReason::NoQuorum));
                    }
                    let pause = Box::pin(tokio::time::sleep(UNREADABLE_PAUSE));
                    self.socket.unless_stopped(pause).await.map(|()| 0)?
                }
                Err(interrupted) => return Err(interrupted),
            };
        }
    }

    /// Replays one page, or as much of it as fits into the outbox.
    async fn step(
        &self,
        cursor: &mut Position,
        examined: &mut ReplayPoint,
        caution: &mut Caution,
    ) -> Result<Advanced, Interrupted> {
        let advanced = self.socket.advance(*cursor)?;
        let Advanced::Behind { after, through } = advanced else {
            return Ok(advanced);
        };
        *cursor = after;
        // Do not pass the fan-out: only acknowledgements up to its position are already buffered or
        // sent. Do not pass the Raft log's applied index either, which trails it slightly.
        let readable = Position::new(self.history.applied(), u32::MAX);
        let through = self.progress.position().min(readable).min(through);
        let page = self.find_page(after, *examined).await?;
        let (session, pending) = (&page.session, page.pending);
        if pending.lost && !is_planted("replay-skips-dropped-events") {
            // Retention removed an event before it was replayed.
            return Err(Interrupted::Failed(CloseReason::SlowConsumer));
        }
        let join = session.next_join_replay(after);
        let join = join.filter(|join| *join <= through);
        if let Some(page) = page.of_join.filter(|_| join.is_some()) {
            self.replay_join(session, page, cursor, examined, caution)
                .await?;
            return Ok(advanced);
        }
        let through = join.map_or(through, Position::previous);
        let mut due = pending.positions;
        due.retain(|at| *at <= through);
        if due.len() < limits::REPLAY_PAGE_EVENTS && join.is_none() {
            self.socket.hold_live();
        }
        let mut rest = due.as_slice();
        while !rest.is_empty() {
            self.play(session, self.read(&mut rest).await?, cursor, caution)?;
            self.check_space(rest)?;
        }
        *cursor = pending.through.min(through).max(*cursor);
        if due.is_empty() && join.is_none() {
            tokio::time::sleep(PROGRESS_PAUSE).await;
        }
        Ok(advanced)
    }

    /// Finds the socket's next events. `examined` is the end of the last page of a join replay.
    async fn find_page(
        &self,
        after: Position,
        examined: ReplayPoint,
    ) -> Result<ReplayPage, Interrupted> {
        let query = Replay {
            socket: self.socket.id,
            generation: self.socket.generation,
            after,
            within: self.sent_of_join(after.next()).max(examined),
        };
        let found = self.queries.run(query, Wait::Unlimited);
        let found = self.socket.unless_stopped(found).await?;
        let (_, page) = found.or(Err(Interrupted::Failed(CloseReason::NoQuorum)))?;
        // The session was taken over, disconnected or ended, so this socket gets nothing more.
        page.ok_or(Interrupted::Stopped)
    }

    /// Returns how far the replay of the join directly after the cursor has been sent.
    fn sent_of_join(&self, join: Position) -> ReplayPoint {
        let event = Position::ZERO;
        let sent = self.socket.within_replay();
        sent.unwrap_or(ReplayPoint { join, event })
    }

    fn encoded<'a>(&'a self, event: &'a Event, epoch: u64) -> Encoded<'a> {
        let numbering = self.replica.numbering().with_epoch(epoch);
        Encoded::new(
            event,
            numbering,
            self.socket.parser,
            &self.progress.payloads,
        )
    }

    /// Delivers events, and advances the cursor after each one.
    fn play(
        &self,
        session: &Session,
        events: Vec<Event>,
        cursor: &mut Position,
        caution: &mut Caution,
    ) -> Result<(), Interrupted> {
        for event in events {
            if session.is_excepted(&event.except, event.position) {
                continue;
            }
            let own = self
                .replica
                .event_offset(&self.replica.numbering(), event.position);
            let mut encoded = self.encoded(&event, own.epoch);
            let own_rooms = || session.rooms_at(&event.rooms, event.position);
            let view = MetaView::of(&self.socket, &event, own_rooms);
            let shows_sender = view.as_ref().is_some_and(MetaView::shows_sender);
            let treatment = caution.examine((&event, event.position), shows_sender)?;
            let frames = match (&treatment, view) {
                (Treatment::Skip, _) => self.socket.gap_notice(own_rooms(), own, own.into()),
                (_, Some(meta)) => encoded.with_meta(meta, self.socket.recoverable, None),
                (_, None) => encoded.frames(self.socket.recoverable),
            };
            self.socket.deliver_replayed(event.position, &frames)?;
            self.count(&treatment, own);
            *cursor = event.position;
            caution.sent(&event, treatment)?;
        }
        Ok(())
    }

    fn count(&self, treatment: &Treatment, event: Offset) {
        match treatment {
            Treatment::Skip => self.socket.report_undeliverable(event),
            _ => roomcast_platform::metrics::replayed().increment(1),
        }
    }

    /// Delivers one page of what the join directly after the cursor replays. The cursor passes the
    /// join after the last page. `examined` is set to the end of the page.
    async fn replay_join(
        &self,
        session: &Session,
        page: Owed,
        cursor: &mut Position,
        examined: &mut ReplayPoint,
        caution: &mut Caution,
    ) -> Result<(), Interrupted> {
        let (socket, join) = (&self.socket, cursor.next());
        let point = |event| ReplayPoint { join, event };
        let sent = || self.sent_of_join(join);
        if sent().event < ReplayPoint::GAP_NOTICE {
            self.report_gap(session, point(ReplayPoint::GAP_NOTICE))?;
        }
        if page.lost {
            return Err(Interrupted::Failed(CloseReason::SlowConsumer));
        }
        let mut skipped = limits::REPLAY_PAGE_EVENTS as u32;
        let mut rest = page.positions.as_slice();
        while !rest.is_empty() {
            for event in self.read(&mut rest).await? {
                let Some(rooms) = session.replayed_rooms(join, &event) else {
                    continue;
                };
                let numbering = self.replica.numbering();
                let at = point(event.position).offset(&numbering);
                let own = self.replica.event_offset(&numbering, event.position);
                let view = MetaView::of(socket, &event, || rooms);
                let shows_sender = view.as_ref().is_some_and(MetaView::shows_sender);
                let treatment = caution.examine((&event, join), shows_sender)?;
                let frames = if treatment == Treatment::Skip {
                    let rooms = session.replayed_rooms(join, &event).unwrap_or_default();
                    socket.gap_notice(rooms, own, at)
                } else {
                    let meta = view.map(|view| view.replayed(&event, own, at));
                    let stamp = socket.recoverable.then_some(at);
                    self.encoded(&event, own.epoch).for_join(meta, stamp)
                };
                socket.deliver_for_join(point(event.position), &frames)?;
                skipped -= 1;
                self.count(&treatment, own);
                caution.sent(&event, treatment)?;
            }
            self.check_space(rest)?;
        }
        *examined = point(page.through);
        if page.through == join {
            *cursor = join;
            if !session.ends_join_replay(sent()) {
                self.trim(sent());
            }
        } else if skipped > 0 {
            tokio::time::sleep(SKIP_PAUSE * skipped).await;
        }
        Ok(())
    }

    fn report_gap(&self, session: &Session, point: ReplayPoint) -> Result<(), Interrupted> {
        let rooms = session.rooms_with_gap(point.join);
        if rooms.is_empty() {
            return Ok(());
        }
        let at = point.offset(&self.replica.numbering());
        let notice = self
            .socket
            .notice("roomcast:gap", &json!({ "rooms": rooms }), at);
        self.socket.deliver_for_join(point, &notice)
    }

    fn trim(&self, last: ReplayPoint) {
        let wire = |Position { index, op }| Some(command::Position { index, op });
        if let Some(submissions) = self.submissions.upgrade() {
            submissions.submit_reliably(
                &self.socket,
                Kind::TrimReplay(TrimReplay {
                    socket: Some(socket_ref(&self.socket)),
                    join: wire(last.join),
                    last: wire(last.event),
                }),
            );
        }
    }

    /// Reads one page of events, and removes their positions from `due`.
    async fn read(&self, due: &mut &[Position]) -> Result<Vec<Event>, Interrupted> {
        let _work = self
            .socket
            .session
            .account()
            .first_work(due.len().div_ceil(2));
        let page = self
            .history
            .page(&self.socket.namespace, due, Wait::Unlimited);
        let events = self.socket.unless_stopped(page).await?;
        let events = events.or(Err(Interrupted::Unreadable))?;
        *due = &due[events.len()..];
        Ok(events)
    }

    /// Interrupts the step rather than read events that the outbox would reject.
    fn check_space(&self, due: &[Position]) -> Result<(), Interrupted> {
        if due.is_empty() {
            return Ok(());
        }
        let space = self.socket.space(0).now_or_never();
        space.unwrap_or(Err(Interrupted::Full(0)))
    }
}

//! A session's deadlines: the next PING, the ping timeout and the connect timeout (Engine.IO v4,
//! Heartbeat). This is a pure state machine that reads no clock.
//!
//! While the node pauses reading, a PONG waits after the client's other packets. The heartbeat then
//! repeats the PING instead of timing out, which also keeps the client's own timer from expiring.
//!
//! Engine.IO 3 reverses the heartbeat: the client sends the PINGs. Some libraries send them on a
//! timer, whatever they have received, so a reversed heartbeat never proves a delivery.

use std::time::Duration;

use roomcast_types::limits;
use tokio::time::Instant;

use super::close::CloseReason;
use super::config::EngineConfig;

/// Number of steps per ping interval. PINGs are rounded down to the start of their step, so the
/// node wakes once for all sessions in a step and the rounding never delays a PING.
const STEPS: u32 = 1000;

/// The next heartbeat deadline, relative to now.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Due {
    /// Time until the next PING.
    Ping(Duration),
    /// Time left for the PONG to an outstanding PING.
    Pong(Duration),
}

/// The next action that the heartbeat requires.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum HeartbeatAction {
    /// Nothing is due before this moment.
    Sleep(Instant),
    /// A PING is due now.
    Ping,
    /// An unsolicited PONG is due now, because the client's PING may be waiting unread.
    Pong,
    /// A deadline has passed: the session ends for this reason.
    Close(CloseReason),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// The next PING goes out at this moment.
    Idle(Instant),
    /// A PONG is due by this moment.
    AwaitingPong(Instant),
}

impl Phase {
    /// Schedules the next PING one interval after the start of the current step.
    fn idle(origin: Instant, now: Instant, interval: Duration) -> Self {
        let step = (interval / STEPS).as_nanos().max(1);
        let into_step = (now - origin).as_nanos() % step;
        Self::Idle(now + interval - Duration::from_nanos(into_step as u64))
    }
}

/// Deadlines of one session.
#[derive(Debug)]
pub(crate) struct Heartbeat {
    /// The start of step 0, shared by all sessions of a node.
    origin: Instant,
    /// Time from a PONG to the next PING.
    ping_interval: Duration,
    /// Time allowed between a PING and its PONG.
    ping_timeout: Duration,
    phase: Phase,
    /// Whether the client sends the PINGs. Both phases then wait for its next PING.
    is_reversed: bool,
    /// Deadline for connecting to a namespace. `None` after the client has connected to one.
    connect_deadline: Option<Instant>,
    /// Whether a rate limit or a busy handler pauses reading.
    is_reading_paused: bool,
    /// Whether reading was paused at any time since the last PING.
    was_reading_paused: bool,
    /// PINGs whose PONG has not been read.
    unanswered: u32,
    /// Whether a deadline changed since the session's timer was set.
    deadline_changed: bool,
    pong_arrived: bool,
    /// Number of messages written before the oldest unanswered PING. Its PONG proves that they
    /// arrived. `None` if that PING was sent by another node or before the previous PONG.
    written_before_ping: Option<u64>,
}

impl Heartbeat {
    /// Creates a heartbeat whose first PING is due after one interval.
    pub(crate) fn new(origin: Instant, now: Instant, config: &EngineConfig) -> Self {
        Self {
            origin,
            ping_interval: config.ping_interval,
            ping_timeout: config.ping_timeout,
            phase: Phase::idle(origin, now, config.ping_interval),
            is_reversed: false,
            connect_deadline: Some(now + config.connect_timeout),
            is_reading_paused: false,
            was_reading_paused: false,
            unanswered: 0,
            deadline_changed: false,
            pong_arrived: false,
            written_before_ping: None,
        }
    }

    /// Creates the heartbeat of an Engine.IO 3 session. Its first phase ends halfway through the
    /// client's wait for a PONG, which leaves time for an unsolicited one.
    pub(crate) fn reversed(origin: Instant, now: Instant, config: &EngineConfig) -> Self {
        let config = EngineConfig {
            ping_interval: config.ping_interval + config.ping_timeout / 2,
            ping_timeout: config.ping_timeout / 2,
            ..config.clone()
        };
        Self {
            is_reversed: true,
            ..Self::new(origin, now, &config)
        }
    }

    /// Continues the heartbeat of a session that moved here. An outstanding PONG proves no
    /// delivery, because this node does not know what was written before its PING.
    pub(crate) fn after_move(self, now: Instant, due: Due) -> Self {
        let phase = match due {
            Due::Ping(after) => Phase::Idle(now + after.min(self.ping_interval)),
            Due::Pong(within) => Phase::AwaitingPong(now + within.min(self.ping_timeout)),
        };
        let unanswered = u32::from(matches!(due, Due::Pong(_)));
        Self {
            phase,
            unanswered,
            ..self
        }
    }

    /// Whether [`Self::due`] describes all unanswered PINGs. Otherwise another node would mistake
    /// an old PONG for proof of its own deliveries.
    pub(crate) fn can_move(&self) -> bool {
        self.unanswered <= u32::from(matches!(self.phase, Phase::AwaitingPong(_)))
    }

    /// Returns the next deadline relative to `now`, for a session that moves to another node.
    pub(crate) fn due(&self, now: Instant) -> Due {
        match self.phase {
            Phase::Idle(at) => Due::Ping(at.saturating_duration_since(now)),
            Phase::AwaitingPong(at) => Due::Pong(at.saturating_duration_since(now)),
        }
    }

    /// Advances the heartbeat to `now` and returns the next action.
    pub(crate) fn next(&mut self, now: Instant, in_namespace: bool) -> HeartbeatAction {
        if in_namespace {
            self.connect_deadline = None;
        }
        if self.connect_deadline.is_some_and(|at| now >= at) {
            return HeartbeatAction::Close(CloseReason::ConnectTimeout);
        }
        let due = match self.phase {
            Phase::AwaitingPong(at) if now >= at && !self.was_reading_paused => {
                return HeartbeatAction::Close(CloseReason::PingTimeout);
            }
            Phase::Idle(at) | Phase::AwaitingPong(at) if now >= at && self.is_reversed => {
                if self.was_reading_paused {
                    self.on_pong_sent(now);
                    return HeartbeatAction::Pong;
                }
                self.phase = Phase::AwaitingPong(now + self.ping_timeout);
                now + self.ping_timeout
            }
            Phase::Idle(at) | Phase::AwaitingPong(at) if now >= at => {
                self.was_reading_paused = self.is_reading_paused;
                // Count from when the PING was due, so that timer lateness does not accumulate. If
                // the whole process was stalled, count from just before now.
                let from = now
                    .checked_sub(limits::TIMER_SLACK)
                    .map_or(at, |t| at.max(t));
                self.phase = Phase::AwaitingPong(from + self.ping_timeout);
                return HeartbeatAction::Ping;
            }
            Phase::Idle(at) | Phase::AwaitingPong(at) => at,
        };
        HeartbeatAction::Sleep(self.connect_deadline.map_or(due, |by| due.min(by)))
    }

    /// Whether no PONG is awaited, so that [`Self::ping_early`] can succeed.
    pub(crate) fn is_idle(&self) -> bool {
        matches!(self.phase, Phase::Idle(_)) && !self.is_reversed
    }

    /// Whether less than half of the ping timeout is left for a PONG. The client's own timer can
    /// expire before the node's.
    pub(crate) fn is_nearly_overdue(&self, now: Instant) -> bool {
        matches!(self.phase, Phase::AwaitingPong(at) if at < now + self.ping_timeout / 2)
    }

    /// Brings the next PING forward to now, and returns whether it must be sent. Its PONG keeps the
    /// regular deadline, so that a slow link has as much time as without the early PING.
    pub(crate) fn ping_early(&mut self, now: Instant) -> bool {
        let (Phase::Idle(regular), false) = (self.phase, self.is_reversed) else {
            return false;
        };
        self.was_reading_paused = self.is_reading_paused;
        // A repeated PING must come before the client's own timeout.
        let from = if self.is_reading_paused { now } else { regular };
        self.phase = Phase::AwaitingPong(from.max(now) + self.ping_timeout);
        true
    }

    /// The number of PINGs whose PONG has not been read.
    pub(crate) fn unanswered(&self) -> u32 {
        self.unanswered
    }

    /// Records how many messages were written before the PING that is being sent.
    pub(crate) fn on_ping_sent(&mut self, written: u64) {
        if self.unanswered == 0 {
            self.written_before_ping = Some(written);
        }
        self.unanswered = self.unanswered.saturating_add(1);
    }

    /// Records a PONG and returns the number of messages that it proves to have arrived, or `None`
    /// if that number is unknown. An unsolicited PONG changes no deadline.
    pub(crate) fn on_pong(&mut self, now: Instant) -> Option<u64> {
        self.unanswered = self.unanswered.saturating_sub(1);
        let Phase::AwaitingPong(deadline) = self.phase else {
            return None;
        };
        // The client's timer runs from the last PING, however long this node left the PONG unread.
        let pinged = deadline.checked_sub(self.ping_timeout);
        let from = pinged.filter(|at| self.was_reading_paused && *at < now);
        let from = from.unwrap_or(now);
        let next = (from + self.ping_interval).saturating_duration_since(now);
        self.phase = Phase::idle(self.origin, now, next);
        (self.deadline_changed, self.pong_arrived) = (true, true);
        self.written_before_ping.take()
    }

    /// Restarts a reversed heartbeat, because a PONG restarts the client's interval.
    pub(crate) fn on_pong_sent(&mut self, now: Instant) {
        self.was_reading_paused = self.is_reading_paused;
        self.phase = Phase::idle(self.origin, now, self.ping_interval);
        self.deadline_changed = true;
    }

    /// Records that reading is paused.
    pub(crate) fn pause_reading(&mut self) {
        self.is_reading_paused = true;
        self.was_reading_paused = true;
    }

    /// Records that reading was paused at some time since the last PING.
    pub(crate) fn note_pause(&mut self) {
        self.was_reading_paused = true;
    }

    /// Records that reading resumes.
    pub(crate) fn resume_reading(&mut self) {
        self.is_reading_paused = false;
    }

    /// Whether a PONG has changed the deadline since the last call.
    pub(crate) fn take_pong_arrived(&mut self) -> bool {
        std::mem::take(&mut self.pong_arrived)
    }

    /// Whether a deadline changed since the last call.
    pub(crate) fn take_deadline_changed(&mut self) -> bool {
        std::mem::take(&mut self.deadline_changed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const S: Duration = Duration::from_secs(1);
    /// 25 s from a PONG to a PING, 20 s for its PONG, 45 s to join a namespace.
    const CONFIG: EngineConfig = EngineConfig::standard();

    fn heartbeat(start: Instant) -> Heartbeat {
        Heartbeat::new(start, start, &CONFIG)
    }

    #[test]
    fn ping_follows_the_last_pong_by_one_interval() {
        let start = Instant::now();
        let mut beat = heartbeat(start);
        assert_eq!(
            beat.next(start, true),
            HeartbeatAction::Sleep(start + 25 * S)
        );
        assert_eq!(beat.next(start + 25 * S, true), HeartbeatAction::Ping);
        beat.on_ping_sent(7);
        assert_eq!(
            beat.next(start + 25 * S, true),
            HeartbeatAction::Sleep(start + 45 * S)
        );
        assert_eq!(beat.on_pong(start + 40 * S), Some(7));
        assert_eq!(
            beat.next(start + 45 * S, true),
            HeartbeatAction::Sleep(start + 65 * S)
        );
        assert_eq!(beat.next(start + 65 * S, true), HeartbeatAction::Ping);
        assert_eq!(
            beat.next(start + 85 * S, true),
            HeartbeatAction::Close(CloseReason::PingTimeout)
        );
    }

    #[test]
    fn sessions_of_one_step_are_pinged_together_and_none_late() {
        let start = Instant::now();
        let at = |ms| start + Duration::from_millis(ms);
        for (opened, due) in [(1, 25_000), (24, 25_000), (25, 25_025), (49, 25_025)] {
            let mut beat = Heartbeat::new(start, at(opened), &CONFIG);
            assert_eq!(beat.next(at(opened), true), HeartbeatAction::Sleep(at(due)));
            assert_eq!(beat.next(at(due), true), HeartbeatAction::Ping);
            beat.on_pong(at(due + 7));
            assert_eq!(
                beat.next(at(due + 7), true),
                HeartbeatAction::Sleep(at(due + 25_000))
            );
        }
    }

    #[test]
    fn an_early_ping_keeps_the_regular_deadline_of_its_pong() {
        let start = Instant::now();
        let mut beat = heartbeat(start);
        assert!(beat.ping_early(start + S) && !beat.ping_early(start + S));
        beat.on_ping_sent(3);
        assert_eq!(
            beat.next(start + S, true),
            HeartbeatAction::Sleep(start + 45 * S)
        );
        beat.note_pause();
        assert_eq!(beat.on_pong(start + 2 * S), Some(3));
        assert_eq!(
            beat.next(start + 2 * S, true),
            HeartbeatAction::Sleep(start + 27 * S)
        );
        assert!(!Heartbeat::reversed(start, start, &CONFIG).ping_early(start));
    }

    #[test]
    fn an_unsolicited_pong_does_not_change_the_ping_schedule() {
        let start = Instant::now();
        let mut beat = heartbeat(start);
        assert_eq!(beat.on_pong(start + 20 * S), None);
        assert_eq!(beat.next(start + 25 * S, true), HeartbeatAction::Ping);
    }

    #[test]
    fn a_busy_handler_postpones_the_ping_timeout_but_does_not_cancel_it() {
        let start = Instant::now();
        let mut beat = heartbeat(start);
        assert_eq!(beat.next(start + 25 * S, true), HeartbeatAction::Ping);
        beat.pause_reading();
        assert_eq!(beat.next(start + 45 * S, true), HeartbeatAction::Ping);
        beat.resume_reading();
        assert_eq!(beat.next(start + 65 * S, true), HeartbeatAction::Ping);
        assert_eq!(
            beat.next(start + 85 * S, true),
            HeartbeatAction::Close(CloseReason::PingTimeout)
        );
    }

    #[test]
    fn the_pong_of_a_repeated_ping_proves_no_later_delivery() {
        let start = Instant::now();
        let mut beat = heartbeat(start);
        let ping = |beat: &mut Heartbeat, second: u32| {
            assert_eq!(beat.next(start + second * S, true), HeartbeatAction::Ping);
            beat.on_ping_sent(second.into());
        };
        beat.pause_reading();
        ping(&mut beat, 25);
        ping(&mut beat, 45);
        assert_eq!(beat.on_pong(start + 64 * S), Some(25));
        assert!(!beat.can_move());
        ping(&mut beat, 70);
        assert_eq!(beat.on_pong(start + 71 * S), None);
        assert_eq!(beat.on_pong(start + 72 * S), None);
        ping(&mut beat, 95);
        assert!(beat.can_move());
        assert_eq!(beat.on_pong(start + 96 * S), Some(95));
    }

    #[test]
    fn the_connect_timeout_applies_only_until_the_first_namespace_is_connected() {
        let start = Instant::now();
        let mut beat = heartbeat(start);
        assert_eq!(beat.next(start + 25 * S, false), HeartbeatAction::Ping);
        beat.on_ping_sent(0);
        assert_eq!(beat.on_pong(start + 26 * S), Some(0));
        assert_eq!(
            beat.next(start + 26 * S, false),
            HeartbeatAction::Sleep(start + 45 * S)
        );
        assert_eq!(
            beat.next(start + 45 * S, false),
            HeartbeatAction::Close(CloseReason::ConnectTimeout)
        );
        let mut beat = heartbeat(start);
        assert_eq!(
            beat.next(start + 10 * S, true),
            HeartbeatAction::Sleep(start + 25 * S)
        );
        assert_eq!(
            beat.next(start + 46 * S, false),
            HeartbeatAction::Ping,
            "it has had one"
        );
    }

    #[test]
    fn a_heartbeat_keeps_its_deadline_when_the_session_moves() {
        let start = Instant::now();
        let mut beat = heartbeat(start);
        assert_eq!(beat.due(start + 20 * S), Due::Ping(5 * S));
        let mut idle = heartbeat(start).after_move(start, Due::Ping(5 * S));
        assert_eq!(
            idle.next(start, true),
            HeartbeatAction::Sleep(start + 5 * S)
        );
        assert_eq!(beat.next(start + 25 * S, true), HeartbeatAction::Ping);
        assert_eq!(beat.due(start + 30 * S), Due::Pong(15 * S));
        let mut pinged = heartbeat(start).after_move(start, Due::Pong(15 * S));
        assert_eq!(
            pinged.next(start, true),
            HeartbeatAction::Sleep(start + 15 * S)
        );
        assert_eq!(pinged.on_pong(start + S), None, "not this node's PING");
        assert_eq!(
            pinged.next(start + S, true),
            HeartbeatAction::Sleep(start + 26 * S)
        );
        let mut forged = heartbeat(start).after_move(start, Due::Pong(1000 * S));
        assert_eq!(
            forged.next(start, true),
            HeartbeatAction::Sleep(start + 20 * S)
        );
    }
}

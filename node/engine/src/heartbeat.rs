//! A session's deadlines: the next PING, the ping timeout and the connect timeout (Engine.IO v4,
//! Heartbeat). This is a pure state machine that reads no clock.

use std::time::Duration;

use tokio::time::Instant;

use super::close::CloseReason;
use super::moving::Due;
use super::session::EngineConfig;
use roomcast_core::limits;

/// Number of steps per ping interval. PINGs are rounded down to the start of their step, so the
/// node wakes once for all sessions in a step and the rounding never delays a PING.
const STEPS: u32 = 1000;

/// The next action that the heartbeat requires.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Beat {
    /// Nothing is due before this moment.
    Sleep(Instant),
    /// A PING is due now.
    Ping,
    /// A deadline has passed: the session ends for this reason.
    Close(CloseReason),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// The next PING goes out at this moment.
    Idle(Instant),
    /// A PONG is due by this moment.
    Pinged(Instant),
    /// The PONG is late, but the handler is busy, so the PONG may be waiting unread. The ping
    /// timeout restarts when the session resumes reading.
    Overdue,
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
    /// Deadline for connecting to a namespace. `None` after the client has connected to one.
    connect_by: Option<Instant>,
    /// Whether the handler is running, which pauses reading.
    busy: bool,
    /// Whether a deadline changed since the session's timer was set.
    moved: bool,
    /// Number of messages written before the outstanding PING. Its PONG proves that they arrived.
    /// `None` if no PING is outstanding or another node sent it.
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
            connect_by: Some(now + config.connect_timeout),
            busy: false,
            moved: false,
            written_before_ping: None,
        }
    }

    /// Continues the heartbeat of a session that moved here. An outstanding PONG proves no
    /// delivery, because this node does not know what was written before its PING.
    pub(crate) fn moved(self, now: Instant, due: Due) -> Self {
        let phase = match due {
            Due::Ping(after) => Phase::Idle(now + after.min(self.ping_interval)),
            Due::Pong(within) => Phase::Pinged(now + within.min(self.ping_timeout)),
        };
        Self { phase, ..self }
    }

    /// Returns the next deadline relative to `now`, for a session that moves to another node.
    pub(crate) fn due(&self, now: Instant) -> Due {
        match self.phase {
            Phase::Idle(at) => Due::Ping(at.saturating_duration_since(now)),
            Phase::Pinged(at) => Due::Pong(at.saturating_duration_since(now)),
            Phase::Overdue => Due::Pong(self.ping_timeout),
        }
    }

    /// Advances the heartbeat to `now` and returns the next action.
    pub(crate) fn next(&mut self, now: Instant, in_namespace: bool) -> Beat {
        if in_namespace {
            self.connect_by = None;
        }
        if self.connect_by.is_some_and(|at| now >= at) {
            return Beat::Close(CloseReason::ConnectTimeout);
        }
        let due = match self.phase {
            Phase::Idle(at) if now >= at => {
                // Count from when the PING was due, so that timer lateness does not accumulate. If
                // the whole process was stalled, count from just before now.
                let from = now
                    .checked_sub(limits::TIMER_SLACK)
                    .map_or(at, |t| at.max(t));
                self.phase = Phase::Pinged(from + self.ping_timeout);
                return Beat::Ping;
            }
            Phase::Pinged(at) if now >= at => {
                if !self.busy {
                    return Beat::Close(CloseReason::PingTimeout);
                }
                self.phase = Phase::Overdue;
                now + self.ping_timeout
            }
            Phase::Idle(at) | Phase::Pinged(at) => at,
            Phase::Overdue => now + self.ping_timeout,
        };
        Beat::Sleep(self.connect_by.map_or(due, |by| due.min(by)))
    }

    /// Records how many messages were written before the PING that is being sent.
    pub(crate) fn pinged(&mut self, written: u64) {
        self.written_before_ping = Some(written);
    }

    /// Records a PONG and returns the number of messages that it proves to have arrived, or `None`
    /// if this node did not send the PING. An unsolicited PONG changes no deadline.
    pub(crate) fn ponged(&mut self, now: Instant) -> Option<u64> {
        if matches!(self.phase, Phase::Idle(_)) {
            return None;
        }
        self.phase = Phase::idle(self.origin, now, self.ping_interval);
        self.moved = true;
        self.written_before_ping.take()
    }

    /// Records that reading is paused while the handler runs.
    pub(crate) fn handler_entered(&mut self) {
        self.busy = true;
    }

    /// Records that reading resumes. Returns true if the PONG became overdue meanwhile, in which
    /// case the caller must call [`Heartbeat::judge_again`].
    pub(crate) fn handler_left(&mut self) -> bool {
        self.busy = false;
        self.phase == Phase::Overdue
    }

    /// Restarts the ping timeout from `now`.
    pub(crate) fn judge_again(&mut self, now: Instant) {
        self.phase = Phase::Pinged(now + self.ping_timeout);
        self.moved = true;
    }

    /// Whether a deadline changed since the last call.
    pub(crate) fn take_moved(&mut self) -> bool {
        std::mem::take(&mut self.moved)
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
        assert_eq!(beat.next(start, true), Beat::Sleep(start + 25 * S));
        assert_eq!(beat.next(start + 25 * S, true), Beat::Ping);
        beat.pinged(7);
        assert_eq!(beat.next(start + 25 * S, true), Beat::Sleep(start + 45 * S));
        assert_eq!(beat.ponged(start + 40 * S), Some(7));
        assert_eq!(beat.next(start + 45 * S, true), Beat::Sleep(start + 65 * S));
        assert_eq!(beat.next(start + 65 * S, true), Beat::Ping);
        assert_eq!(
            beat.next(start + 85 * S, true),
            Beat::Close(CloseReason::PingTimeout)
        );
    }

    #[test]
    fn sessions_of_one_step_are_pinged_together_and_none_late() {
        let start = Instant::now();
        let at = |ms| start + Duration::from_millis(ms);
        for (opened, due) in [(1, 25_000), (24, 25_000), (25, 25_025), (49, 25_025)] {
            let mut beat = Heartbeat::new(start, at(opened), &CONFIG);
            assert_eq!(beat.next(at(opened), true), Beat::Sleep(at(due)));
            assert_eq!(beat.next(at(due), true), Beat::Ping);
            beat.ponged(at(due + 7));
            assert_eq!(beat.next(at(due + 7), true), Beat::Sleep(at(due + 25_000)));
        }
    }

    #[test]
    fn a_pong_without_a_ping_moves_nothing() {
        let start = Instant::now();
        let mut beat = heartbeat(start);
        assert_eq!(beat.ponged(start + 20 * S), None);
        assert_eq!(beat.next(start + 25 * S, true), Beat::Ping);
    }

    #[test]
    fn a_busy_handler_postpones_the_verdict_but_does_not_cancel_it() {
        let start = Instant::now();
        let mut beat = heartbeat(start);
        assert_eq!(beat.next(start + 25 * S, true), Beat::Ping);
        beat.handler_entered();
        assert_eq!(beat.next(start + 45 * S, true), Beat::Sleep(start + 65 * S));
        assert!(beat.handler_left());
        beat.judge_again(start + 50 * S);
        assert!(beat.take_moved() && !beat.take_moved());
        assert_eq!(beat.next(start + 50 * S, true), Beat::Sleep(start + 70 * S));
        assert_eq!(
            beat.next(start + 70 * S, true),
            Beat::Close(CloseReason::PingTimeout)
        );
    }

    #[test]
    fn a_session_ends_without_a_namespace_unless_it_has_had_one() {
        let start = Instant::now();
        let mut beat = heartbeat(start);
        assert_eq!(beat.next(start + 25 * S, false), Beat::Ping);
        beat.pinged(0);
        assert_eq!(beat.ponged(start + 26 * S), Some(0));
        assert_eq!(
            beat.next(start + 26 * S, false),
            Beat::Sleep(start + 45 * S)
        );
        assert_eq!(
            beat.next(start + 45 * S, false),
            Beat::Close(CloseReason::ConnectTimeout)
        );
        let mut beat = heartbeat(start);
        assert_eq!(beat.next(start + 10 * S, true), Beat::Sleep(start + 25 * S));
        assert_eq!(
            beat.next(start + 46 * S, false),
            Beat::Ping,
            "it has had one"
        );
    }

    #[test]
    fn a_moved_heartbeat_goes_on_where_it_stood() {
        let start = Instant::now();
        let mut beat = heartbeat(start);
        assert_eq!(beat.due(start + 20 * S), Due::Ping(5 * S));
        let mut idle = heartbeat(start).moved(start, Due::Ping(5 * S));
        assert_eq!(idle.next(start, true), Beat::Sleep(start + 5 * S));
        assert_eq!(beat.next(start + 25 * S, true), Beat::Ping);
        assert_eq!(beat.due(start + 30 * S), Due::Pong(15 * S));
        let mut pinged = heartbeat(start).moved(start, Due::Pong(15 * S));
        assert_eq!(pinged.next(start, true), Beat::Sleep(start + 15 * S));
        assert_eq!(pinged.ponged(start + S), None, "not this node's PING");
        assert_eq!(pinged.next(start + S, true), Beat::Sleep(start + 26 * S));
        let mut forged = heartbeat(start).moved(start, Due::Pong(1000 * S));
        assert_eq!(forged.next(start, true), Beat::Sleep(start + 20 * S));
    }
}

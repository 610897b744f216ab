//! Tells the log what the clients of this node have for sure: once per ping interval and group, all
//! of them in one operation, those that lag as its exceptions. What moves nothing is not written,
//! so that idle clients cost nothing.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use roomcast_proto::command::{self, AcknowledgeAll, acknowledge_all::Except, op::Kind};

use crate::adapter::adapter::Adapter;
use crate::adapter::delivery::socket::LocalSocket;
use crate::adapter::delivery::socket::receipt::Receipt;
use crate::adapter::group::Group;
use crate::adapter::log::disconnection::socket_ref;
use roomcast_core::ids::{Incarnation, Position};
use roomcast_core::limits;
use roomcast_state::ACKNOWLEDGE_EXCEPT_MAX;

/// Sockets looked at in one go; then other tasks get their turn.
const LOOK_SOCKETS: usize = 1024;

/// The sockets that this node owns in a group, as the group's fan-out knows them.
#[derive(Debug)]
pub(crate) struct OwnedSockets {
    /// The life in which it owns them.
    pub(crate) incarnation: Incarnation,
    /// The list is complete up to here: it has every session that was attached by then and that the
    /// life still owns.
    pub(crate) through: Position,
    /// The sockets, those that are leaving too.
    pub(crate) sockets: Vec<Arc<LocalSocket>>,
}

/// What was reported in one group.
#[derive(Debug, Default)]
struct Reporter {
    /// The life in which it was.
    incarnation: Incarnation,
    /// The last event when each of the last periods ended, oldest first.
    events: VecDeque<Position>,
    /// Up to where all were reported.
    reported: Position,
}

/// Runs until the node stops.
pub(crate) async fn run(adapter: Arc<Adapter>, every: Duration) {
    let mut ticks = tokio::time::interval(every);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let groups = adapter.groups().iter();
    let mut reporters: Vec<_> = groups.map(|_| Reporter::default()).collect();
    loop {
        ticks.tick().await;
        for (group, reporter) in adapter.groups().iter().zip(&mut reporters) {
            if let Some(owned) = group.owned_sockets().await {
                reporter.report(group, owned).await;
            }
        }
    }
}

impl Reporter {
    async fn report(&mut self, group: &Group, mut owned: OwnedSockets) {
        let last_event = group.view().last_event();
        let Some(through) = self.period(owned.incarnation, owned.through, last_event) else {
            return;
        };
        // The log reads the same whatever the order of hashing was.
        owned.sockets.sort_unstable_by_key(|socket| socket.id);
        let moves = through > self.reported;
        let mut exceptions = Vec::new();
        let mut included = Vec::new();
        for sockets in owned.sockets.chunks(LOOK_SOCKETS) {
            for socket in sockets {
                let receipt = socket.receipt();
                match mention(&receipt, through, moves) {
                    Mention::Exception => exceptions.push((socket, receipt.arrived)),
                    Mention::Included => included.push(socket),
                    Mention::Absent => {}
                }
            }
            tokio::task::yield_now().await;
        }
        if !moves && exceptions.is_empty() {
            return;
        }
        for operation in operations(owned.incarnation, through, &exceptions) {
            if !group.submit_report(Kind::AcknowledgeAll(operation)) {
                // Without the last operation only the exceptions are moved; they are listed again.
                return;
            }
        }
        roomcast_base::metrics::acknowledge_reports().increment(1);
        roomcast_base::metrics::acknowledge_exceptions().increment(exceptions.len() as u64);
        self.reported = self.reported.max(through);
        for (socket, arrived) in exceptions {
            socket.mark_reported(arrived);
        }
        for socket in included {
            socket.mark_reported(through);
        }
    }

    /// Notes the end of a period. Answers up to where clients that keep up have everything by now:
    /// the last event of some periods ago. Nothing while this life has not lasted as long.
    fn period(
        &mut self,
        incarnation: Incarnation,
        through: Position,
        last_event: Position,
    ) -> Option<Position> {
        if self.incarnation != incarnation {
            *self = Self {
                incarnation,
                ..Self::default()
            };
            // Whatever the last event was, who resumes here may have missed it.
            self.events.push_back(through);
        }
        let before = self.events.back().copied().unwrap_or_default();
        self.events.push_back(last_event.min(through).max(before));
        if self.events.len() > limits::ACKNOWLEDGE_BEHIND_PERIODS {
            self.events.pop_front()
        } else {
            None
        }
    }
}

/// How a report mentions a socket.
#[derive(Debug, PartialEq, Eq)]
enum Mention {
    /// The socket is listed, with a cursor of its own.
    Exception,
    /// The socket is not listed: like all others it has everything up to the report's position.
    Included,
    /// The report does not concern the socket: the log knows already what is known of it.
    Absent,
}

/// How to mention a socket in a report on all up to `through`, which `moves` their cursors beyond
/// the last report or does not.
fn mention(receipt: &Receipt, through: Position, moves: bool) -> Mention {
    // Apply does not move a session that was attached later, unless it is listed.
    let is_moved = moves && receipt.attached <= through;
    let has_all = receipt.arrived >= through;
    if is_moved && has_all {
        return Mention::Included;
    }
    let is_news = receipt.reported < through && receipt.reported < receipt.arrived;
    if is_moved || is_news {
        Mention::Exception
    } else {
        Mention::Absent
    }
}

/// The report, in as many operations as its list needs.
fn operations(
    incarnation: Incarnation,
    through: Position,
    exceptions: &[(&Arc<LocalSocket>, Position)],
) -> Vec<AcknowledgeAll> {
    let wire = |position: Position| {
        Some(command::Position {
            index: position.index,
            op: position.op,
        })
    };
    let except = |(socket, arrived): &(&Arc<LocalSocket>, Position)| Except {
        socket: Some(socket_ref(socket)),
        cursor: wire(*arrived),
    };
    let mut chunks: Vec<Vec<Except>> = exceptions
        .chunks(ACKNOWLEDGE_EXCEPT_MAX)
        .map(|chunk| chunk.iter().map(except).collect())
        .collect();
    let last = chunks.pop().unwrap_or_default();
    let operation = |except, more| AcknowledgeAll {
        incarnation,
        through: wire(through),
        except,
        more,
    };
    let mut operations: Vec<_> = chunks
        .into_iter()
        .map(|except| operation(except, true))
        .collect();
    operations.push(operation(last, false));
    operations
}

#[cfg(test)]
mod tests;

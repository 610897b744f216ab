//! Reports to the Raft log which events this node's clients have received.
//!
//! Once per ping interval and group, one operation covers all sockets and lists the lagging ones as
//! exceptions. A report that would advance no cursor is skipped, so idle clients cost nothing.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use roomcast_platform::edge::is_planted;
use roomcast_proto::command::{self, AcknowledgeAll, acknowledge_all::Except, op::Kind};
use roomcast_state::ACKNOWLEDGE_EXCEPT_MAX;
use roomcast_types::ids::{Incarnation, Position};
use roomcast_types::limits;

use crate::fanout::OwnedSockets;
use crate::group::Group;
use crate::local::LocalGroups;
use crate::propose::disconnection::socket_ref;
use crate::socket::LocalSocket;
use crate::socket::receipt::Receipt;

/// The number of sockets to examine before yielding to other tasks.
const SOCKETS_PER_YIELD: usize = 1024;

/// The reporting state of one group.
#[derive(Debug, Default)]
struct Reporter {
    /// The incarnation that this state belongs to.
    incarnation: Incarnation,
    /// The position of the last event at the end of each recent period, oldest first.
    events: VecDeque<Position>,
    /// The position of the last report that covered all sockets.
    reported: Position,
}

/// Runs until the node stops.
pub(crate) async fn run(local: Arc<LocalGroups>, every: Duration) {
    let mut ticks = tokio::time::interval(every);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let groups = local.groups.iter();
    let mut reporters: Vec<_> = groups.map(|_| Reporter::default()).collect();
    loop {
        ticks.tick().await;
        for (group, reporter) in local.groups.iter().zip(&mut reporters) {
            if let Some(owned) = group.owned_sockets().await {
                reporter.report(group, owned).await;
            }
        }
    }
}

impl Reporter {
    async fn report(&mut self, group: &Group, mut owned: OwnedSockets) {
        let last_event = group.with_state(|state| state.last_event());
        let Some(through) = self.period(owned.incarnation, owned.through, last_event) else {
            return;
        };
        // Sort, so that the log entry does not depend on hash order.
        owned.sockets.sort_unstable_by_key(|socket| socket.id);
        let moves = through > self.reported;
        let mut exceptions = Vec::new();
        let mut included = Vec::new();
        for sockets in owned.sockets.chunks(SOCKETS_PER_YIELD) {
            for socket in sockets {
                let receipt = socket.receipt();
                match mention(&receipt, through, moves) {
                    Mention::Exception if is_planted("cursor-ahead-of-client") => {}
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
                // Without the last operation, only the exceptions advance. They are listed again.
                return;
            }
        }
        roomcast_platform::metrics::acknowledge_reports().increment(1);
        roomcast_platform::metrics::acknowledge_exceptions().increment(exceptions.len() as u64);
        self.reported = self.reported.max(through);
        for (socket, arrived) in exceptions {
            socket.mark_reported(arrived);
        }
        for socket in included {
            socket.mark_reported(through);
        }
    }

    /// Records the end of a period. Returns the position that clients that keep up have reached by
    /// now, which is the last event of a few periods ago. Returns `None` while the incarnation is
    /// younger than that.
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
            // A client that resumes here may have missed the last event, wherever it was.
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
    /// The socket is not listed, which means that it has every event up to the report's position.
    Included,
    /// The report does not affect the socket, because the Raft log is already up to date on it.
    Absent,
}

/// Decides how a report up to `through` mentions a socket. `moves` is whether `through` is past the
/// previous report.
fn mention(receipt: &Receipt, through: Position, moves: bool) -> Mention {
    // The state machine does not advance a session that was attached later, unless it is listed.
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

/// Splits the report into as many operations as its exceptions need.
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

//! Lists the unfinished work that depends on a version of the policy, so that a switch to another
//! version can wait for it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use roomcast_engine::{CloseReason, SessionHandle};
use roomcast_types::limits;
use tokio::time::{Instant, sleep};

use crate::socketio::socket::{Socket, WeakSocket};

/// About the time of one commit. Polling keeps all signalling out of connects and joins.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// The unfinished work of one node.
#[derive(Debug, Default)]
pub(crate) struct OpenWork {
    /// The connects, joins and leaves of clients. Each is listed before it reads the policy for the
    /// last time, so it is either listed at a switch or sees the new version.
    pub(crate) requests: WorkList,
    /// The node's own changes to a socket's rooms, and moves to other nodes.
    pub(crate) updates: WorkList,
}

/// Unfinished work, in the order of its start.
#[derive(Debug, Default)]
pub(crate) struct WorkList(Arc<Mutex<Entries>>);

#[derive(Debug, Default)]
struct Entries {
    by_number: BTreeMap<u64, (WeakSocket, SessionHandle)>,
    next_number: u64,
}

/// Keeps one piece of work in its list.
#[derive(Debug)]
pub(crate) struct WorkGuard {
    list: Arc<Mutex<Entries>>,
    number: u64,
}

impl Drop for WorkGuard {
    fn drop(&mut self) {
        self.list.lock().by_number.remove(&self.number);
    }
}

/// Stands for the work that had begun at some moment.
#[derive(Debug, Clone, Copy)]
pub(crate) struct WorkMark(u64);

impl WorkList {
    pub(crate) fn begin(&self, socket: &Socket) -> WorkGuard {
        self.begin_connect(socket.downgrade(), &socket.local.session)
    }

    /// Like [`Self::begin`], for a socket that is not attached yet.
    pub(crate) fn begin_connect(&self, socket: WeakSocket, session: &SessionHandle) -> WorkGuard {
        let mut entries = self.0.lock();
        let number = entries.next_number;
        entries.next_number += 1;
        entries.by_number.insert(number, (socket, session.clone()));
        WorkGuard {
            list: Arc::clone(&self.0),
            number,
        }
    }

    pub(crate) fn mark(&self) -> WorkMark {
        WorkMark(self.0.lock().next_number)
    }

    /// Returns the socket of each piece of work.
    pub(crate) fn sockets(&self) -> Vec<WeakSocket> {
        let entries = self.0.lock();
        entries.by_number.values().map(|it| it.0.clone()).collect()
    }

    /// Waits until fewer than `count` pieces are unfinished, or until the deadline.
    pub(crate) async fn wait_for_fewer(&self, count: usize, deadline: Instant) {
        while self.0.lock().by_number.len() >= count && Instant::now() < deadline {
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Waits for the work before `mark`. Closes the connections whose work takes longer than an
    /// operation may, so that they receive nothing more. Their clients resume under the new policy.
    pub(crate) async fn finish(&self, WorkMark(mark): WorkMark) {
        let deadline = Instant::now() + limits::OPERATION_DEADLINE;
        let is_open = || self.0.lock().by_number.range(..mark).next().is_some();
        while is_open() && Instant::now() < deadline {
            sleep(POLL_INTERVAL).await;
        }
        let late = {
            let entries = &mut self.0.lock().by_number;
            let later = entries.split_off(&mark);
            std::mem::replace(entries, later)
        };
        for (_, session) in late.into_values() {
            session.close(CloseReason::Overloaded);
        }
    }
}

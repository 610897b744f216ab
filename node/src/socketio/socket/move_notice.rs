//! Lets node-local subscriptions notify their client before its socket moves to another node.
//!
//! The client does not see a move, so it would not know that such a subscription has ended.

use std::fmt;
use std::sync::{Arc, Weak};

use super::Socket;

/// Sends a notice to the client, and returns whether it was sent.
type Notify = dyn Fn(&Socket) -> bool + Send + Sync;

/// The notices of one connection.
pub(crate) type MoveNotices = parking_lot::Mutex<Vec<Weak<Notify>>>;

/// Keeps a notice registered until it is dropped.
pub(crate) struct MoveNotice {
    _notify: Arc<Notify>,
}

impl fmt::Debug for MoveNotice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("MoveNotice")
    }
}

impl Socket {
    /// Calls `notify` before each attempt to move. If it returns false, the socket stays here.
    pub(crate) fn before_move(
        &self,
        notify: impl Fn(&Self) -> bool + Send + Sync + 'static,
    ) -> MoveNotice {
        let notify: Arc<Notify> = Arc::new(notify);
        let mut notices = self.connection.move_notices.lock();
        notices.retain(|notice| notice.strong_count() > 0);
        notices.push(Arc::downgrade(&notify));
        MoveNotice { _notify: notify }
    }

    /// Returns whether every notice was sent.
    pub(crate) fn send_move_notices(&self) -> bool {
        let notices = self.connection.move_notices.lock().clone();
        notices
            .iter()
            .filter_map(Weak::upgrade)
            .all(|notify| notify(self))
    }
}

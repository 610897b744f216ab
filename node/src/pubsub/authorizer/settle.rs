//! Withdraws from all sockets of this node what a new document no longer allows.
//!
//! A request that begins after the switch sees the new rules. One that was in progress may still
//! put its socket into a forbidden room, so that socket is checked again after the request.

use std::collections::BTreeMap;
use std::sync::Arc;

use roomcast_engine::CloseReason;
use roomcast_platform::edge;
use roomcast_types::limits;
use tokio::task::yield_now;
use tokio::time::Instant;

use super::{Authorizer, UndecidedRooms};
use crate::socketio::{Socket, WeakSocket};

/// The number of sockets between two yields. Each takes some tens of microseconds.
pub(super) const BATCH_SOCKETS: usize = 64;
/// The number of uncommitted updates at which the pass pauses. It fills the log's batches, but
/// leaves most of the queue to the clients' own operations.
const UPDATES_MAX: usize = 1024;

impl Authorizer {
    /// Returns when no socket holds a right that the current rules have withdrawn, and the leaves
    /// are committed. The work continues if the caller stops waiting.
    ///
    /// Each of its five steps waits for at most an operation's deadline.
    pub(crate) async fn settle(&self) {
        let authorizer = self.clone();
        let task = edge::spawn(async move {
            let mut settled = authorizer.0.settled.lock().await;
            let rules = authorizer.0.authenticator.rules();
            let rules = rules.as_ref().map(Arc::downgrade);
            if rules.as_ref().is_none_or(|rules| !rules.ptr_eq(&settled)) {
                authorizer.withdraw().await;
                *settled = rules.unwrap_or_default();
            }
        });
        if let Err(error) = task.await
            && let Ok(panic) = error.try_into_panic()
        {
            std::panic::resume_unwind(panic);
        }
    }

    async fn withdraw(&self) {
        let work = &self.0.open_work;
        let unfinished = {
            // An update that has read the previous rules is listed before it releases this lock.
            let _syncing = self.0.syncing.lock();
            [work.requests.sockets(), work.updates.sockets()].concat()
        };
        let requests = work.requests.mark();
        self.update_all(self.weak_sockets()).await;
        work.requests.finish(requests).await;
        work.updates.finish(work.updates.mark()).await;
        self.update_all(distinct(unfinished)).await;
        work.updates.finish(work.updates.mark()).await;
    }

    async fn update_all(&self, sockets: Vec<WeakSocket>) {
        let deadline = Instant::now() + limits::OPERATION_DEADLINE;
        for batch in sockets.chunks(BATCH_SOCKETS) {
            for socket in batch.iter().filter_map(WeakSocket::upgrade) {
                self.update(&socket);
            }
            let updates = &self.0.open_work.updates;
            updates.wait_for_fewer(UPDATES_MAX, deadline).await;
            yield_now().await;
        }
    }

    fn update(&self, socket: &Socket) {
        if let Some(token) = &socket.connection.session_token {
            token.recheck();
        }
        if self.close_if_excluded(socket)
            && Self::is_tracked(socket)
            && self.confirm_admission(socket)
        {
            if socket.has_void_grant() {
                socket.close_with_reason("token_expired", CloseReason::TokenExpired);
            } else if socket.extensions().get::<UndecidedRooms>().is_some() {
                socket.close_for_retry();
            } else {
                self.sync_rooms_once(socket);
            }
        }
    }
}

/// A socket can have several requests, but must be told of a lost room only once.
fn distinct(sockets: Vec<WeakSocket>) -> Vec<WeakSocket> {
    let with_id = |socket: WeakSocket| Some((socket.upgrade()?.connection_id(), socket));
    let by_id: BTreeMap<_, _> = sockets.into_iter().filter_map(with_id).collect();
    by_id.into_values().collect()
}

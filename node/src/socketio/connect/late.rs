//! Keeps an abandoned connection attempt from affecting its client's next one.
//!
//! A client sends CONNECT only after OPEN, and begins another attempt only after it has abandoned
//! this one. Every later attempt is therefore committed after the entries that the node had applied
//! when it sent OPEN, wherever this attempt is delayed. Apply rejects an attempt if its session has
//! changed hands after those entries (see `node/state/src/group/resume.rs`).
//!
//! That also rejects a client that is still there, if its node lags or its connection is old. The
//! node therefore sends a PING. The PONG proves that the client has used the connection after the
//! rejection, and the node repeats the attempt. A Socket.IO 2 client must reconnect instead.

use std::sync::Arc;

use roomcast_cluster::{Cluster, Group};
use roomcast_platform::{metrics, probe};
use roomcast_state::Session;
use roomcast_types::ids::SocketId;

use super::payload::PreviousSession;
use super::{AttachError, AttachedSocket, ConnectParams, Connecting};

/// How often one CONNECT is submitted. Only clients that compete for one session need a third try.
const SUBMISSIONS_MAX: usize = 3;

/// The last entry of each group that the node had applied when it opened a connection.
#[derive(Debug, Default)]
pub(crate) struct Opened(Box<[u64]>);

impl Opened {
    /// Must be called before OPEN can be written.
    pub(crate) fn now(cluster: &Cluster) -> Self {
        let groups = cluster.groups().iter();
        Self(groups.map(|group| group.fanned_out().index).collect())
    }

    /// Returns the entry of a group. The default value has none, and stands for the log's start.
    pub(crate) fn index(&self, group: &Group) -> u64 {
        self.0.get(group.id as usize).copied().unwrap_or(0)
    }
}

impl Connecting {
    /// Like [`Self::enter`], but repeats a late attempt if its client is still there.
    pub(super) async fn enter_unless_abandoned(
        &self,
        params: &mut ConnectParams,
        previous: Option<PreviousSession>,
        seen: Option<Arc<Session>>,
        new_id: SocketId,
    ) -> (Result<AttachedSocket, AttachError>, Vec<Arc<str>>) {
        let mut submissions = 0;
        loop {
            let entered = self.enter(params, previous, seen.clone(), new_id).await;
            submissions += 1;
            let is_late = matches!(entered.0, Err(AttachError::Late));
            if !is_late || submissions == SUBMISSIONS_MAX {
                return entered;
            }
            // The state is ahead of the fan-out, which has reported the rejection.
            let index = self.group().with_state(|state| state.position().index);
            if !Box::pin(self.session.round_trip()).await {
                probe!("abandoned attempt dropped");
                metrics::late_attempts().increment(1);
                return entered;
            }
            probe!("attempt repeated after a round trip");
            (params.seen_index, params.seen_session) = (Some(index), None);
        }
    }
}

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
//!
//! A connection can outlive a rollback of the log, so an entry is noted as in an offset.

use roomcast_cluster::{Cluster, Group};
use roomcast_platform::edge::is_planted;
use roomcast_platform::{metrics, probe};
use roomcast_proto::offset::Offset;
use roomcast_types::ids::SocketId;

use super::failure::AttachError;
use super::lookup::SessionLookup;
use super::plan::SessionPlan;
use super::{AttachedSocket, Connecting};

/// How often one CONNECT is submitted. Only clients that compete for one session need a third try.
const SUBMISSIONS_MAX: usize = 3;

/// An entry that the node has applied. The default value stands for the log's start.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct SeenEntry {
    pub(super) epoch: u64,
    pub(super) index: u64,
}

impl SeenEntry {
    pub(super) fn now(group: &Group) -> Self {
        group.with_state(|state| Self {
            epoch: state.epoch().unwrap_or(0),
            index: state.numbering().offset(state.position()).index,
        })
    }

    /// Returns the entry's index, or 0 if a rollback may have given that index to a later entry.
    ///
    /// The result is valid for one submission. A rollback ends the node's incarnation, and with it
    /// all submitted operations. The node knows of the rollback before its next incarnation begins.
    pub(super) fn index_in(self, group: &Group) -> u64 {
        let (Self { epoch, index }, op) = (self, 0);
        let position = group.with_state(|state| state.position_of(Offset { epoch, index, op }));
        position.map_or(0, |position| position.index)
    }
}

/// What this node has seen while the client still used the connection. Apply rejects the attempt if
/// its session has changed hands since.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct SeenState {
    pub(super) entry: Option<SeenEntry>,
    /// The session of the client's `pid`, with its generation.
    pub(super) session: Option<(SocketId, u64)>,
}

/// The last entry of each group that the node had applied when it opened a connection.
#[derive(Debug, Default)]
pub(crate) struct Opened(Box<[SeenEntry]>);

impl Opened {
    /// Must be called before OPEN can be written.
    pub(crate) fn now(cluster: &Cluster) -> Self {
        let groups = cluster.groups().iter();
        Self(groups.map(|group| SeenEntry::now(group)).collect())
    }

    /// Returns the entry of a group. The default value has none, and stands for the log's start.
    pub(crate) fn entry(&self, group: &Group) -> SeenEntry {
        self.0.get(group.id as usize).copied().unwrap_or_default()
    }
}

impl Connecting {
    /// Like [`Self::attach`], but repeats a late attempt if its client is still there.
    pub(super) async fn attach_unless_abandoned(
        &self,
        plan: &mut SessionPlan,
        lookup: &SessionLookup,
    ) -> Result<AttachedSocket, AttachError> {
        let previous = lookup.previous.as_deref();
        self.note_void_grants(plan, previous).await?;
        let mut seen = SeenState {
            entry: Some(self.opened_at).filter(|_| !is_planted("late-attempt-accepted")),
            session: previous.map(|of| (of.id, of.generation)),
        };
        let mut submissions = 0;
        loop {
            let attached = self.attach(plan, seen).await;
            submissions += 1;
            if !matches!(attached, Err(AttachError::Late)) || submissions == SUBMISSIONS_MAX {
                return attached;
            }
            seen = SeenState {
                entry: Some(SeenEntry::now(self.group())),
                session: None,
            };
            if !Box::pin(self.session.round_trip()).await {
                probe!("abandoned attempt dropped");
                metrics::late_attempts().increment(1);
                return attached;
            }
            probe!("attempt repeated after a round trip");
        }
    }
}

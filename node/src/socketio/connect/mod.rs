//! Takes a CONNECT packet to an attached socket.
//!
//! A connect passes these stages in order. Each has its own file, and its own type of result.
//!
//! | Stage | What it does | Result | How it can fail |
//! |---|---|---|---|
//! | `payload` | Parses `auth` | [`ConnectPayload`] | An invalid subscriber |
//! | `lookup` | Finds the session of the `pid` | [`SessionLookup`] | No member responds |
//! | `admission` | Asks the token and the handler | [`AdmittedClient`] | Rejected; undecided |
//! | `plan` | Prepares both ways into the log | [`SessionPlan`] | |
//! | `resume` | Takes over the previous session | [`AttachedSocket`] | Falls back; late |
//! | `new_session` | Creates a session instead | [`AttachedSocket`] | A limit; late |
//! | `serve` | Runs the connect handler | A `Socket` | |
//!
//! A temporary failure is retried until a deadline, and then closes the transport. It never causes
//! a CONNECT_ERROR, because a Socket.IO client does not retry after one
//! (docs/internals/design.md, "How connections end").
//!
//! The rules that admission applies:
//! - `recovery`: how a client can recover its session.
//! - `subscriber`: which clients can be durable subscribers.
//! - `checks`: what a connect, a resume, a renewal and a policy change all check.
//!
//! The way into the log:
//! - `attach`: tries the resume and then a new session, and submits their operations.
//! - `late`: keeps an abandoned attempt from affecting the next one.
//! - `queue`: lets resuming clients go before new ones.
//!
//! Around the stages:
//! - `memory`: bounds and counts the memory of `auth`.
//! - `errors`: the rejections of a connect.
//! - `failure`: ends a connect that has failed.
//! - `outcome`: reports how a connect has ended, for the metrics and alerts.
//!
//! [`SessionLookup`]: lookup::SessionLookup
//! [`AdmittedClient`]: admission::AdmittedClient
//! [`SessionPlan`]: plan::SessionPlan

mod admission;
mod attach;
pub(super) mod checks;
pub(super) mod errors;
mod failure;
pub(super) mod late;
mod lookup;
pub(super) mod memory;
mod new_session;
mod outcome;
mod payload;
mod plan;
pub(super) mod queue;
mod recovery;
mod resume;
mod serve;
mod subscriber;

#[cfg(test)]
mod tests;

use std::sync::Arc;

pub(super) use attach::AttachedSocket;
use bytes::Bytes;
use failure::ConnectFailure;
use late::SeenEntry;
use payload::ConnectPayload;
use queue::ConnectQueue;
use roomcast_cluster::{Cluster, Group};
use roomcast_engine::{Handshake, SessionHandle};
use roomcast_platform::limiter::Customer;
use roomcast_platform::memory::Reservation;
use roomcast_state::Fence;

use super::connection::capacity::CountedConnection;
use super::connection::open_work::WorkGuard;
use super::connection::slot::Slot;
use super::handler::callbacks::SharedCallbacks;
use super::socket::extensions::ConnectionState;
use crate::auth::Authenticator;

/// One CONNECT packet in progress.
pub(crate) struct Connecting {
    pub(crate) cluster: Arc<Cluster>,
    pub(crate) session: SessionHandle,
    pub(crate) handshake: Arc<Handshake>,
    /// Holds the document's rules for clients.
    pub(crate) authenticator: Option<Authenticator>,
    /// Whether a durable subscriber needs an identity.
    pub(crate) requires_subscriber_identity: bool,
    pub(crate) namespace: Arc<str>,
    /// Set if the namespace belongs to a customer, for whom the connection will count.
    pub(super) customer: Option<(Customer, Arc<CountedConnection>)>,
    pub(crate) handler: SharedCallbacks,
    pub(crate) slot: Arc<Slot>,
    pub(super) connect_queue: Arc<ConnectQueue>,
    /// The last entry of the namespace's group that this node had applied before OPEN.
    pub(super) opened_at: SeenEntry,
}

impl Connecting {
    /// Runs until the socket is attached and its queue is drained, or until the connect has failed.
    pub(crate) async fn run(self, auth: Option<Bytes>, auth_memory: Option<Reservation>) {
        let established = self.establish(auth).await;
        drop(auth_memory);
        match established {
            Ok((attached, connection, work)) => {
                let (slot, socket) = self.into_socket(attached, connection);
                slot.attached(socket, work).await;
            }
            Err(failure) => self.fail(failure),
        }
    }

    /// Runs all stages but `serve`, so that their memory is free while the connect handler runs.
    async fn establish(
        &self,
        auth: Option<Bytes>,
    ) -> Result<(AttachedSocket, ConnectionState, Option<WorkGuard>), ConnectFailure> {
        // Clients retry throughout a split, which must cost neither a handler call nor a log entry.
        // A rejection is final, so only the log decides that a namespace is closed.
        let fence = self.group().fence(&self.namespace);
        if let Some(fence) = fence.filter(|fence| *fence != Fence::Closed) {
            return Err(ConnectFailure::Moving(fence));
        }
        let payload = ConnectPayload::read(auth, &self.handshake)?;
        let lookup = self.look_up(&payload).await?;
        let (admitted, work) = self.admit(&payload, &lookup).await?;
        let (mut plan, local) = self.plan(&payload, &lookup, admitted);

        let attached = self.attach_unless_abandoned(&mut plan, &lookup).await;
        self.report(&attached, plan.terms.identity.as_deref());
        let attached = attached.map_err(|error| ConnectFailure::NotAttached {
            error,
            identity: plan.terms.identity,
        })?;
        if plan.new_session.awaits_setup && !attached.recovered {
            self.slot.await_setup();
        }
        Ok((attached, local.into_connection(&payload.auth), work))
    }

    fn group(&self) -> &Arc<Group> {
        self.cluster.group_of(&self.namespace)
    }
}

//! Ends a connect that has not led to a socket.

use roomcast_cluster::OperationError;
use roomcast_engine::CloseReason;
use roomcast_platform::metrics;
use roomcast_state::Fence;

use super::Connecting;
use super::checks::too_many_rooms;
use super::errors::{fenced, full, overloaded, token_revoked, too_many_sessions};
use crate::socketio::handler::Rejection;
use crate::socketio::refusal::MEMORY_FULL_MESSAGE;

/// Why a connect has ended without a socket, in the order of the stages.
#[derive(Debug)]
pub(super) enum ConnectFailure {
    /// The namespace is moving to or from another cell.
    Moving(Fence),
    /// The client's previous session could not be looked up.
    Unavailable,
    /// The client may not connect. The `identity` is unverified if its token is the reason.
    Rejected {
        rejection: Rejection,
        identity: Option<String>,
    },
    /// No document is in effect, or the token's provider or the handler cannot decide now.
    Undecided,
    /// The client was admitted, and the outcome has been reported.
    NotAttached {
        error: AttachError,
        identity: Option<String>,
    },
}

/// Why an admitted client did not get a socket.
#[derive(Debug)]
pub(super) enum AttachError {
    /// A temporary failure. The transport is closed.
    Failed(OperationError),
    /// A newer connection may have the session that this attempt would affect.
    Late,
    /// The limit of this many namespaces has been reached.
    NamespacesFull(u32),
    /// The limit of this many durable subscribers has been reached.
    SubscribersFull(u32),
    /// The identity already has this many sessions.
    TooManySessions(u32),
    /// The token joins the client to more than this many rooms, or to a room whose name is too
    /// long.
    TooManyRooms(u32),
    TokenRevoked,
    /// The customer has its whole share of this node's connections.
    CustomerFull,
    /// The state has no memory for the session.
    MemoryFull,
    /// The namespace accepts no operations.
    Fenced(Fence),
}

impl From<OperationError> for AttachError {
    fn from(failure: OperationError) -> Self {
        Self::Failed(failure)
    }
}

impl Connecting {
    /// Rejects the client, or closes its transport so that it retries.
    pub(super) fn fail(&self, failure: ConnectFailure) {
        match failure {
            ConnectFailure::Moving(fence) => {
                metrics::connects(fence.code()).increment(1);
                self.fail_attach(&AttachError::Fenced(fence), None);
            }
            ConnectFailure::Unavailable => {
                metrics::connects("unavailable").increment(1);
                self.session.close(CloseReason::NoQuorum);
            }
            ConnectFailure::Rejected {
                rejection,
                identity,
            } => {
                metrics::connects("rejected").increment(1);
                self.reject(&rejection, identity);
            }
            ConnectFailure::Undecided => {
                metrics::connects("undecided").increment(1);
                self.slot.fail();
                self.session.close(CloseReason::Overloaded);
            }
            ConnectFailure::NotAttached { error, identity } => self.fail_attach(&error, identity),
        }
    }

    fn fail_attach(&self, error: &AttachError, identity: Option<String>) {
        match *error {
            AttachError::NamespacesFull(limit) => {
                self.reject(
                    &full("namespaces", "namespaces_max", limit, identity.is_some()),
                    identity,
                );
            }
            AttachError::SubscribersFull(limit) => {
                self.reject(
                    &full("subscribers", "subscribers_max", limit, identity.is_some()),
                    identity,
                );
            }
            AttachError::TooManySessions(limit) => self.reject(&too_many_sessions(limit), identity),
            AttachError::TooManyRooms(limit) => self.reject(&too_many_rooms(limit), identity),
            AttachError::Fenced(Fence::Closed) => self.reject(&fenced(Fence::Closed), identity),
            AttachError::Fenced(fence) => {
                fenced(fence).note(&self.namespace, identity);
                self.slot.fail();
                self.session.close(CloseReason::Draining);
            }
            AttachError::TokenRevoked => self.reject(&token_revoked(), identity),
            AttachError::CustomerFull => {
                let why = "the customer has reached the limit connections_per_customer";
                self.close_overloaded(why, identity);
            }
            AttachError::MemoryFull => {
                overloaded(MEMORY_FULL_MESSAGE).note(&self.namespace, identity);
                self.session.close_for_full_memory();
            }
            AttachError::Failed(OperationError::Overloaded) => {
                let why = "the Raft log has no capacity for this connect";
                self.close_overloaded(why, identity);
            }
            AttachError::Failed(_) | AttachError::Late => self.session.close(CloseReason::NoQuorum),
        }
    }

    /// Closes the connection, so that the client retries. Only `explain` shows the reason.
    fn close_overloaded(&self, why: &str, identity: Option<String>) {
        overloaded(why).note(&self.namespace, identity);
        self.session.close(CloseReason::Overloaded);
    }

    fn reject(&self, rejection: &Rejection, identity: Option<String>) {
        rejection.note(&self.namespace, identity);
        let messages = rejection.messages(self.cluster.parser(), &self.namespace);
        self.slot.fail();
        let frames = roomcast_cluster::connect_response(&self.session, messages);
        if self.session.try_push(&frames).is_err() {
            tracing::debug!("a rejected client disconnected before the error was sent");
        }
    }
}

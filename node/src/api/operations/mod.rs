//! The application operations that HTTP and gRPC share.
//!
//! - `batch_order`: stops a batch at a temporary failure.
//! - `delete`: deletes an event.
//! - `emit`: emits with acknowledgement, and server-side emits.
//! - `fences`: closes, opens and purges namespaces, and splits a cell.
//! - `follow`: streams a namespace.
//! - `publish`: publishes single events and batches.
//! - `read`: lists sockets, room members, rooms and history.
//! - `revoke`: revokes client tokens, and lists and lifts revocations.
//! - `sockets`: joins, leaves, disconnects, socket data and token renewal.
//!
//! Each operation takes and returns protobuf messages. The HTTP routes convert JSON to and from
//! them.

mod batch_order;
mod delete;
mod emit;
mod fences;
mod follow;
mod publish;
mod read;
mod revoke;
mod sockets;

#[cfg(test)]
mod tests;

use std::sync::Arc;

use http::Extensions;
use roomcast_platform::late::Late;

pub(crate) use self::read::RoomSizesPage;
use crate::api::caller::Caller;
use crate::api::messages;
use crate::socketio::{Code, Io, OperationError, Refusal};

/// The application operations of this node. Every operation fails with `unavailable` until the node
/// has joined its cluster.
#[derive(Debug, Default)]
pub(crate) struct Operations {
    io: Late<Io>,
    caller: Caller,
}

impl Operations {
    /// Enables the operations.
    pub(crate) fn unlock(&self, io: Io) {
        self.io.set(io);
    }

    /// Returns the operations that a request's token may use. Every handler starts here.
    pub(crate) fn for_request(self: &Arc<Self>, extensions: &Extensions) -> Arc<Self> {
        let Some(caller) = extensions.get::<Caller>() else {
            return Arc::clone(self);
        };
        let limited = Self {
            caller: caller.clone(),
            ..Self::default()
        };
        if let Some(io) = self.io.get() {
            limited.unlock(io.clone());
        }
        Arc::new(limited)
    }

    /// Returns the handle of a namespace.
    ///
    /// # Errors
    /// `invalid` for a bad name, `forbidden` if the token lacks the namespace, and `unavailable` if
    /// this node cannot serve the namespace now.
    fn io(&self, namespace: String) -> Result<Io, Refusal> {
        let namespace = messages::namespace(namespace)?;
        self.caller.check(&namespace)?;
        let io = self.available(&namespace)?;
        io.check_readable()?;
        Ok(io)
    }

    /// Returns a handle for an operation on all groups. It ignores fences and the token.
    fn cluster(&self) -> Result<Io, Refusal> {
        self.available("/")
    }

    fn available(&self, namespace: &str) -> Result<Io, Refusal> {
        let unavailable = |why| Refusal::new(Code::Unavailable, why);
        let Some(io) = self.io.get() else {
            return Err(unavailable("this node is waiting for its cluster"));
        };
        let io = io.of(namespace);
        if !io.is_available() {
            let trouble = io.trouble();
            let why = trouble.unwrap_or("this node has no lease for the namespace".to_owned());
            return Err(Refusal::new(Code::Unavailable, why));
        }
        Ok(io)
    }
}

/// Converts an operation's error, with a more specific message where one is known.
fn to_refusal(io: &Io, error: OperationError, invalid: &'static str) -> Refusal {
    match error {
        OperationError::TooLarge => {
            let max = io.event_bytes_max();
            Refusal::new(
                Code::TooLarge,
                format!("an event must have at most {max} bytes"),
            )
        }
        OperationError::Invalid if io.fence().is_none() => Refusal::invalid(invalid),
        error => io.refusal(error),
    }
}

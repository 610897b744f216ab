//! The requests that pass through a namespace's middlewares: connects and events.

use std::sync::Arc;

use parking_lot::Mutex;
use roomcast_engine::Handshake;
use serde_json::Value;

use crate::socketio::Answer;
use crate::socketio::handler::{Admission, ConnectRequest, Event};
use crate::socketio::refusal::Refusal;
use crate::socketio::socket::Socket;
use crate::socketio::socket::ack::Ack;

/// A connect or session recovery, as the connect middlewares see it. They identify the client by
/// filling in `admission`.
#[derive(Debug, Clone)]
pub struct Connect {
    /// The namespace, with its leading slash.
    pub namespace: String,
    /// The client's `auth` object, without `pid` and `offset`. The client controls its content.
    pub auth: Value,
    /// The Engine.IO handshake: query, selected headers and remote address.
    pub handshake: Arc<Handshake>,
    /// The identity, data and recovery mode that earlier middlewares have set.
    pub admission: Admission,
}

impl Connect {
    pub(super) fn new(request: &ConnectRequest<'_>) -> Self {
        Self {
            namespace: request.namespace.to_owned(),
            auth: request.auth.clone(),
            handshake: Arc::clone(request.handshake),
            admission: Admission::default(),
        }
    }
}

/// The result of handling an event: an optional acknowledgement, or an error. It is sent only if
/// the client requested an acknowledgement and no handler has taken the [`Ack`].
pub type Outcome = Result<Option<Answer>, Refusal>;

/// An event, as the event middlewares see it.
#[derive(Debug, Clone)]
pub struct Call {
    /// The socket that sent the event.
    pub socket: Socket,
    /// The event.
    pub event: Event,
    /// The acknowledgement, until it is taken.
    ack: Arc<Mutex<Option<Ack>>>,
}

impl Call {
    pub(super) fn new(socket: Socket, event: Event, ack: Option<Ack>) -> Self {
        Self {
            socket,
            event,
            ack: Arc::new(Mutex::new(ack)),
        }
    }

    /// Takes the acknowledgement, if the client requested one. The caller is then responsible for
    /// sending it, and the event's [`Outcome`] is not sent.
    #[must_use]
    pub fn take_ack(&self) -> Option<Ack> {
        self.ack.lock().take()
    }
}

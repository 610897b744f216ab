//! Binds each of this node's sockets to a backend, and rebinds it when that backend disconnects.

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::Mutex;

use super::answering::LateAnswers;
use super::registry::Tie;
use crate::socketio::Socket;

/// A socket and its binding.
#[derive(Debug)]
pub(super) struct Bound {
    pub(super) socket: Socket,
    /// Locked during each call, so that a socket's calls run one at a time.
    pub(super) turn: tokio::sync::Mutex<Turn>,
    /// The deferred acknowledgements of the socket's events.
    pub(super) late: LateAnswers,
}

/// The backend that serves a socket.
#[derive(Debug, Default)]
pub(super) struct Turn {
    /// The backend that received `Connected` for the socket. It may have disconnected since.
    pub(super) tie: Option<Tie>,
    /// A backend or the built-in handler has been notified of the socket.
    pub(super) told: bool,
    /// The socket's disconnect has been reported, or need not be.
    pub(super) over: bool,
}

impl Turn {
    /// Whether the socket is bound to a connected backend.
    pub(super) fn is_tied(&self) -> bool {
        self.tie.as_ref().is_some_and(|tie| !tie.backend.is_gone())
    }

    /// Whether the socket's last backend wants failed events left unacknowledged.
    pub(super) fn is_silent(&self) -> bool {
        self.tie.as_ref().is_some_and(|tie| tie.registered().silent)
    }
}

/// The sockets that backends may serve. A recovered socket has its own entry while its old
/// connection is still closing.
#[derive(Debug, Default)]
pub(super) struct Bindings(Mutex<HashMap<usize, Arc<Bound>>>);

impl Bindings {
    /// Returns the socket's entry, creating it if necessary.
    pub(super) fn of(&self, socket: &Socket) -> Arc<Bound> {
        let mut bindings = self.0.lock();
        let bound = bindings.entry(key(socket)).or_insert_with(|| {
            Arc::new(Bound {
                socket: socket.clone(),
                turn: tokio::sync::Mutex::default(),
                late: LateAnswers::default(),
            })
        });
        Arc::clone(bound)
    }

    /// Removes a disconnected socket's entry and returns it for the final call.
    pub(super) fn take(&self, socket: &Socket) -> Option<Arc<Bound>> {
        self.0.lock().remove(&key(socket))
    }

    pub(super) fn all(&self) -> Vec<Arc<Bound>> {
        self.0.lock().values().map(Arc::clone).collect()
    }
}

/// The address of the socket's local state. The entry keeps that state alive, so the key is unique.
fn key(socket: &Socket) -> usize {
    Arc::as_ptr(&socket.local) as usize
}

//! Disconnects a socket on the server's behalf, when a Raft log entry says so.
//!
//! The client is notified immediately, and the socket's listener as soon as one is registered.

use std::fmt;
use std::sync::{Arc, Weak};

use roomcast_engine::Frames;

use super::local::LocalSocket;

/// Receives a socket's server-side disconnect. Implemented by the Socket.IO layer.
pub(crate) trait DisconnectListener: fmt::Debug + Send + Sync + 'static {
    /// Called when the server has disconnected the socket. With `close`, the connection must be
    /// closed too. The fan-out calls this, so it must not block.
    fn kicked(self: Arc<Self>, close: bool);
}

/// Whether the server has disconnected a socket, and which listener to notify.
#[derive(Debug, Default)]
pub(super) enum DisconnectState {
    /// The socket is open and has no listener.
    #[default]
    Unwatched,
    /// The socket is open, and this listener is notified of a disconnect.
    Watched(Weak<dyn DisconnectListener>),
    /// The socket was disconnected. A listener that registers now is notified immediately.
    Kicked { close: bool },
}

impl LocalSocket {
    /// Registers the listener, and notifies it immediately if the socket is already disconnected.
    pub(crate) fn set_disconnect_listener(&self, listener: Weak<dyn DisconnectListener>) {
        let before = {
            let mut disconnect = self.disconnect.lock();
            std::mem::replace(
                &mut *disconnect,
                DisconnectState::Watched(Weak::clone(&listener)),
            )
        };
        if let (DisconnectState::Kicked { close }, Some(listener)) = (before, listener.upgrade()) {
            listener.kicked(close);
        }
    }

    /// Disconnects the socket. DISCONNECT is the last packet that its client receives.
    pub(crate) fn kick(self: &Arc<Self>, close: bool) {
        self.send_now(&Frames::of(self.parser.disconnect(&self.namespace)));
        self.stop();
        let before = {
            let mut disconnect = self.disconnect.lock();
            std::mem::replace(&mut *disconnect, DisconnectState::Kicked { close })
        };
        if let DisconnectState::Watched(listener) = before
            && let Some(listener) = listener.upgrade()
        {
            listener.kicked(close);
        }
    }
}

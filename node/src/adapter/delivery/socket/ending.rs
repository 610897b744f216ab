//! A socket that the server disconnects by an entry of the log: its client is told at once, and the
//! socket's holder as soon as there is one.

use std::fmt;
use std::sync::{Arc, Weak};

use super::local::LocalSocket;
use roomcast_engine::Frames;

/// What has a socket on the floor above.
pub(crate) trait Holder: fmt::Debug + Send + Sync + 'static {
    /// The server disconnected the socket; with `close`, the connection that carries it as well.
    /// Called by the fan-out, which never waits.
    fn kicked(self: Arc<Self>, close: bool);
}

/// Whether the server has disconnected a socket, and who is told.
#[derive(Debug, Default)]
pub(super) enum Ending {
    /// The socket is open and nobody listens for its end.
    #[default]
    Unwatched,
    /// The socket is open, and this holder is told when it ends.
    Watched(Weak<dyn Holder>),
    /// The socket has ended. A holder that comes after that is told at once.
    Kicked { close: bool },
}

impl LocalSocket {
    /// From now on `holder` is told when the socket ends; at once, if it has.
    pub(crate) fn set_holder(&self, holder: Weak<dyn Holder>) {
        let before = {
            let mut ending = self.ending.lock();
            std::mem::replace(&mut *ending, Ending::Watched(Weak::clone(&holder)))
        };
        if let (Ending::Kicked { close }, Some(holder)) = (before, holder.upgrade()) {
            holder.kicked(close);
        }
    }

    /// The server disconnects the socket: its client gets DISCONNECT, and nothing after it.
    pub(crate) fn kick(self: &Arc<Self>, close: bool) {
        self.answer_now(&Frames::of(self.parser.disconnect(&self.namespace)));
        self.stop();
        let before = {
            let mut ending = self.ending.lock();
            std::mem::replace(&mut *ending, Ending::Kicked { close })
        };
        if let Ending::Watched(holder) = before
            && let Some(holder) = holder.upgrade()
        {
            holder.kicked(close);
        }
    }
}

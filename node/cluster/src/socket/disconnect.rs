//! Disconnects a socket on the server's behalf, when a Raft log entry says so.
//!
//! The client is notified immediately, and the socket's listener as soon as one is registered.

use std::fmt;
use std::sync::{Arc, Weak};

use roomcast_engine::{CloseReason, Frames, PushError};
use roomcast_platform::edge;
use roomcast_state::Numbering;
use roomcast_types::ids::Position;
use roomcast_types::limits;
use tokio::time::timeout;

use super::delivery::{Backlog, Mode};
use super::local::LocalSocket;

/// How the server ends a socket.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kick {
    /// The session ends.
    Socket,
    /// The session ends, and its connection is closed.
    Connection,
    /// A durable subscriber continues on another connection.
    Takeover,
}

/// Receives a socket's server-side disconnect. Implemented by the Socket.IO layer.
pub trait DisconnectListener: fmt::Debug + Send + Sync + 'static {
    /// Called when the server has disconnected the socket. The fan-out calls this, so it must not
    /// block.
    fn kicked(self: Arc<Self>, kick: Kick);

    /// Returns the sockets of all namespaces of the socket's connection.
    fn connection_sockets(&self) -> Vec<Arc<LocalSocket>> {
        Vec::new()
    }

    /// Asks the client for a new token, if it has connected with one.
    fn request_token(&self) {}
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
    Kicked(Kick),
}

impl LocalSocket {
    /// Registers the listener, and notifies it immediately if the socket is already disconnected.
    pub fn set_disconnect_listener(&self, listener: Weak<dyn DisconnectListener>) {
        let before = {
            let mut disconnect = self.disconnect.lock();
            std::mem::replace(
                &mut *disconnect,
                DisconnectState::Watched(Weak::clone(&listener)),
            )
        };
        if let (DisconnectState::Kicked(kick), Some(listener)) = (before, listener.upgrade()) {
            listener.kicked(kick);
        }
    }

    /// Returns the listener of a connected socket.
    pub fn listener(&self) -> Option<Arc<dyn DisconnectListener>> {
        match &*self.disconnect.lock() {
            DisconnectState::Watched(listener) => listener.upgrade(),
            _ => None,
        }
    }

    /// Whether the connection has several namespaces, and one of them has work in progress.
    pub(super) fn shares_busy_connection(&self) -> bool {
        let listener = self.listener();
        let mut sockets = listener.map_or_else(Vec::new, |it| it.connection_sockets());
        sockets.retain(|socket| !socket.is_stopped());
        sockets.len() > 1 && !sockets.iter().all(|socket| socket.is_quiet())
    }

    /// Disconnects the socket. DISCONNECT is the last packet that its client receives.
    pub(crate) fn kick(self: &Arc<Self>, close: bool, reason: &str, numbering: &Numbering) {
        let kick = if close {
            Kick::Connection
        } else {
            Kick::Socket
        };
        self.open_gate();
        let mut last = self.last_frames(reason, numbering);
        match self.stop_with_backlog(&mut last) {
            Some(backlog) => drop(edge::spawn(Arc::clone(self).flush(backlog, kick))),
            None => {
                self.stop();
                self.finish_with(last, kick);
            }
        }
    }

    /// Sends the last frames of a stopped socket, even if its outbox is full at present.
    pub fn finish_with(self: &Arc<Self>, last: impl IntoIterator<Item = Arc<Frames>>, kick: Kick) {
        let mut backlog = Backlog::default();
        let is_sent = |frames: &Arc<Frames>| self.session.try_push(frames) != Err(PushError::Full);
        backlog.acks.extend(last.into_iter().skip_while(is_sent));
        match backlog.acks.is_empty() {
            true => drop(self.notify_kicked(kick)),
            false => drop(edge::spawn(Arc::clone(self).flush(Box::new(backlog), kick))),
        }
    }

    /// Stops a socket with a channel whose client has yet to receive frames, and returns them. They
    /// end with `last`, which is emptied if the socket has a channel.
    fn stop_with_backlog(&self, last: &mut Vec<Arc<Frames>>) -> Option<Box<Backlog>> {
        let delivery = &mut *self.delivery.lock();
        delivery.channel.as_ref()?;
        let is_live = delivery.is_live();
        let is_sent =
            |it: &Arc<Frames>| is_live && self.session.try_push(it) != Err(PushError::Full);
        let unsent: Vec<_> = last.drain(..).skip_while(is_sent).collect();
        if is_live && !unsent.is_empty() {
            delivery.mode = Mode::catching_up(delivery.delivered);
        }
        let mode = std::mem::replace(&mut delivery.mode, Mode::Closed);
        delivery.close();
        self.stopped.notify_waiters();
        let Mode::CatchingUp(mut backlog) = mode else {
            return None;
        };
        for frames in unsent {
            backlog.early.push(Position::MAX, frames);
        }
        Some(backlog)
    }

    /// Sends the backlog at the client's pace. The client's events are ignored meanwhile.
    async fn flush(self: Arc<Self>, mut backlog: Box<Backlog>, kick: Kick) {
        let close = kick == Kick::Connection;
        let listener = self.notify_kicked(if close { Kick::Socket } else { kick });
        let flushed = async {
            for frames in &backlog.acks {
                self.push_when_possible(frames).await;
            }
            while let Some(early) = backlog.early.front() {
                self.push_when_possible(&early.frames).await;
                backlog.early.pop();
            }
        };
        if timeout(limits::CHANNEL_FLUSH_DEADLINE, flushed)
            .await
            .is_err()
        {
            self.session.close(CloseReason::SlowConsumer);
        } else if close {
            match listener {
                Some(listener) => listener.kicked(kick),
                None => self.session.close(CloseReason::ServerClosed),
            }
        }
    }

    async fn push_when_possible(&self, frames: &Arc<Frames>) {
        while self.session.try_push(frames) == Err(PushError::Full)
            && self.session.space(frames.len()).await.is_ok()
        {}
    }

    /// Notifies the listener, and returns it.
    fn notify_kicked(&self, kick: Kick) -> Option<Arc<dyn DisconnectListener>> {
        let before = {
            let mut disconnect = self.disconnect.lock();
            std::mem::replace(&mut *disconnect, DisconnectState::Kicked(kick))
        };
        let DisconnectState::Watched(listener) = before else {
            return None;
        };
        let listener = listener.upgrade()?;
        Arc::clone(&listener).kicked(kick);
        Some(listener)
    }
}

//! Connects a Socket.IO 2 client to the main namespace, for which it sends no CONNECT packet.
//!
//! Some libraries request other namespaces only after `/` has accepted them. If nothing serves `/`,
//! the client therefore gets an acknowledgement without a socket. The real connect is deferred
//! until the client sends an event there, or a backend comes to serve `/`.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use roomcast_engine::{CloseReason, Frames};
use roomcast_platform::edge;
use tokio::time::timeout;

use super::client::{ClientConnection, MAIN};

/// The first and the longest interval for checking whether a backend has come to serve [`MAIN`].
const CHECK_INTERVALS: (Duration, Duration) = (Duration::from_millis(500), Duration::from_secs(16));

impl ClientConnection {
    /// Connects a new Socket.IO 2 client to the main namespace, or only acknowledges that.
    pub(crate) fn connect_implicitly(&mut self) -> Result<(), CloseReason> {
        self.defer_main_if_unserved();
        if !self.is_main_deferred {
            return self.start_connect(MAIN, None, None);
        }
        let connected = Frames::text(Bytes::from_static(b"40"));
        let pushed = self.session.try_push(&connected);
        pushed.map_err(|_| CloseReason::SlowConsumer)
    }

    /// Defers a Socket.IO 2 client's connect while nothing serves the main namespace. When that
    /// changes, the transport is closed, so that the client reconnects.
    pub(crate) fn defer_main_if_unserved(&mut self) {
        if !self.session.sid().is_eio3() || self.clients.namespaces.is_in_use(MAIN) {
            return;
        }
        self.is_main_deferred = true;
        let (clients, slots) = (Arc::clone(&self.clients), Arc::clone(&self.slots));
        let session = self.session.clone();
        edge::spawn(async move {
            let mut interval = CHECK_INTERVALS.0;
            while timeout(interval, session.closed()).await.is_err() && slots.get(MAIN).is_none() {
                if clients.namespaces.is_in_use(MAIN) {
                    return session.close(CloseReason::Overloaded);
                }
                interval = CHECK_INTERVALS.1.min(2 * interval);
            }
        });
    }
}

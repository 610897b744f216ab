//! The old owner's side of a move. It takes part in the remote probe, and then hands over the
//! session or serves it through a tunnel.

use std::convert::Infallible;
use std::fmt;
use std::sync::Arc;

use tokio::io::{AsyncRead, AsyncWrite};

use super::super::polling::{Polling, UpgradeGuard, keep_releasing_gets};
use super::super::sid::Sid;
use crate::engine::Engine;
use crate::error::RequestError;
use crate::handover::{Departure, Left, MovingSession};
use crate::wire::{Deflate, WebSocketConnection};

/// A probe of a local session by a WebSocket on another node. If it is dropped, the session stays
/// on polling.
pub struct RemoteProbe {
    engine: Arc<Engine>,
    upgrading: UpgradeGuard,
    deflate: Option<Deflate>,
}

/// The outcome of an upgrade that the client confirmed on another node.
#[derive(Debug)]
pub enum Confirmed {
    /// The session leaves this node. The caller drops the `Left` if the new owner does not take it.
    Leaves(MovingSession, Box<dyn Left>),
    /// The session stays because it has work in flight. Its WebSocket must be tunnelled.
    Stays,
}

impl Engine {
    /// Starts a probe for a WebSocket that connected to another node.
    ///
    /// # Errors
    /// [`RequestError`]. [`RequestError::Overlap`] means that another WebSocket is already probing,
    /// and does not close the session.
    pub fn probe_from_elsewhere(self: &Arc<Self>, sid: &Sid) -> Result<RemoteProbe, RequestError> {
        let upgrading = self.polling(sid)?.begin_upgrade();
        Ok(RemoteProbe {
            engine: Arc::clone(self),
            upgrading: upgrading.ok_or(RequestError::Overlap)?,
            deflate: None,
        })
    }
}

impl RemoteProbe {
    /// Records the compression that the other node has negotiated, for [`Self::carry`].
    pub fn set_compression(&mut self, deflate: Option<Deflate>) {
        self.deflate = deflate;
    }

    /// Repeatedly releases the pending GET. Run this after the probe has been answered.
    pub async fn release(&self) -> Infallible {
        keep_releasing_gets(self.polling()).await
    }

    /// Waits until the session is closed.
    pub async fn session_over(&self) {
        self.polling().session().closed().await;
    }

    /// Handles the client's confirmation. Waits a bounded time for work in flight.
    pub async fn confirmed(&self) -> Confirmed {
        let Some(departing) = self.polling().begin_departure() else {
            return Confirmed::Stays;
        };
        match departing.await {
            Ok(Departure { session, left }) => Confirmed::Leaves(session, left),
            Err(_) => {
                self.polling().end_departure();
                Confirmed::Stays
            }
        }
    }

    /// Returns a function that drains the session, for the time when the tunnel's node stops.
    pub fn drainer(&self) -> impl Fn() + Send + use<> {
        let session = self.polling().session().clone();
        move || {
            session.request_drain();
        }
    }

    /// Continues the session over a stream that tunnels its WebSocket.
    pub async fn carry<R, W>(self, read: R, write: W)
    where
        R: AsyncRead + Unpin + Send + 'static,
        W: AsyncWrite + Unpin + Send + 'static,
    {
        let received = bytes::Bytes::new();
        let connection = WebSocketConnection {
            read,
            write,
            received,
            deflate: self.deflate,
        };
        let max_payload = self.engine.max_payload();
        self.upgrading.tunnel(connection, max_payload).await;
    }

    fn polling(&self) -> &Polling {
        self.upgrading.polling()
    }
}

impl fmt::Debug for RemoteProbe {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("RemoteProbe").field(self.polling()).finish()
    }
}

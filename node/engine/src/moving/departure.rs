//! The old owner's side of a move. It takes part in the remote probe, and then hands over the
//! session or serves it through a tunnel.

use std::convert::Infallible;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use roomcast_types::limits;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout};
use tracing::debug;

use super::super::handler::Handler;
use super::super::heartbeat::Heartbeat;
use super::super::outbox::Batch;
use super::super::polling::{Polling, RequestError, UpgradeGuard, keep_releasing_gets};
use super::super::session::SessionHandle;
use super::super::sid::Sid;
use super::{Departed, Due, Left, MovingSession};
use crate::engine::{Engine, WebSocketConnection};
use crate::frames::Frames;
use crate::wire::{Deflate, Negotiated};

/// A session that its task has handed over.
#[derive(Debug)]
pub(crate) struct Departure {
    session: MovingSession,
    left: Box<dyn Left>,
}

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
    #[doc(hidden)]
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
        };
        let max_payload = self.engine.max_payload();
        let connection = Negotiated {
            connection,
            deflate: self.deflate,
        };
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

/// Hands the session over through `to`, or returns false if it stays on this node.
///
/// Runs in the session task while nothing is read or written. The move cannot be undone after the
/// handler has departed.
pub(crate) async fn depart(
    session: &SessionHandle,
    handler: &mut dyn Handler,
    heartbeat: &Mutex<Heartbeat>,
    batch: &mut Batch,
    to: oneshot::Sender<Departure>,
) -> bool {
    if session.outbox_depth().1 > limits::MOVE_OUTBOX_BYTES_MAX || !heartbeat.lock().can_move() {
        return false;
    }
    let departed = tokio::select! {
        biased;
        _ = session.closing() => None,
        departed = timeout(limits::MOVE_SETTLE_DEADLINE, handler.depart()) => {
            departed.ok().flatten()
        }
    };
    let Some(Departed { state, left }) = departed else {
        debug!(sid = ?session.sid(), "session cannot move to another node now");
        return false;
    };
    let (mut unwritten, ping_unwritten) = session.outbox().take_unwritten(batch);
    let due = match heartbeat.lock().due(Instant::now()) {
        // An Engine.IO 3 client sends no further PING until it has this PONG.
        due if ping_unwritten && session.sid().is_eio3() => {
            unwritten.insert(0, Frames::text("3".into()));
            due
        }
        // The client never received the PING.
        Due::Pong(_) if ping_unwritten => Due::Ping(Duration::ZERO),
        due => due,
    };
    let moving = MovingSession {
        unwritten,
        due,
        joined: session.is_in_namespace(),
        state,
    };
    debug!(sid = ?session.sid(), frames = moving.unwritten.len(),
        "session is moving to another node");
    let departure = Departure {
        session: moving,
        left,
    };
    // If the receiver is gone, dropping the departure ends the session like a transport close.
    to.send(departure).ok();
    true
}

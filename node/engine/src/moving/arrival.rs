//! The new owner's side of a move: a WebSocket upgrade for another node's session.

use std::sync::Arc;

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, join};
use roomcast_types::limits;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::{Instant, timeout};
use tracing::debug;

use super::super::close::CloseReason;
use super::super::polling::{FirstPacket, Probe};
use super::super::rate_limit::RateLimiter;
use super::super::session::SessionHandle;
use super::super::sid::Sid;
use super::{Carried, OwnerLost, RemoteSession, Taken};
use crate::engine::Engine;
use crate::handler::Adopted;
use crate::handover::MovingSession;
use crate::session_task::SessionTask;
use crate::wire::{Framing, WebSocketConnection};

impl Engine {
    /// Handles a WebSocket upgrade for a session that another node owns.
    ///
    /// If the client confirms, the session moves here and runs until it closes. If the session
    /// cannot move, the WebSocket is tunnelled to the owner. Otherwise the WebSocket is closed.
    pub async fn upgrade_elsewhere<R, W>(
        &self,
        sid: Sid,
        connection: WebSocketConnection<R, W>,
        owner: Box<dyn RemoteSession>,
    ) where
        R: AsyncRead + Unpin + Send + 'static,
        W: AsyncWrite + Unpin + Send + 'static,
    {
        // Both futures are boxed, so that an idle session does not keep the memory of the move.
        if let Some(session) = Box::pin(self.take_over(sid, connection, owner)).await {
            session.await;
        }
    }

    /// Runs the upgrade. If the session moved here, returns the future that runs it.
    async fn take_over<R, W>(
        &self,
        sid: Sid,
        connection: WebSocketConnection<R, W>,
        mut owner: Box<dyn RemoteSession>,
    ) -> Option<BoxFuture<'static, ()>>
    where
        R: AsyncRead + Unpin + Send + 'static,
        W: AsyncWrite + Unpin + Send + 'static,
    {
        let framing = Framing::new(sid, connection.deflate);
        let mut probe = Probe::new(connection, framing, self.max_payload(), self.new_outbox());
        let probing = timeout(limits::PROBE_DEADLINE, probed(&mut probe, &mut *owner));
        match probing.await.unwrap_or(Err(OwnerLost)) {
            Ok(Taken::Session(session)) => return self.arrive(sid, session, probe, owner).await,
            Ok(Taken::Bytes) => {
                debug!(
                    ?sid,
                    "tunnelling a WebSocket to the node that owns its session"
                );
                let (read, write, received) = probe.into_parts();
                let client = Carried {
                    read: Box::new(read),
                    write: Box::new(write),
                    received,
                };
                let request = owner.drain_request();
                self.registry()
                    .run_tunnel(owner.carry(client), request)
                    .await;
            }
            Err(OwnerLost) => {
                debug!(?sid, "upgrade abandoned");
                drop(owner);
                probe.close().await;
            }
        }
        None
    }

    async fn arrive<R, W>(
        &self,
        sid: Sid,
        session: MovingSession,
        probe: Probe<R, W>,
        owner: Box<dyn RemoteSession>,
    ) -> Option<BoxFuture<'static, ()>>
    where
        R: AsyncRead + Unpin + Send + 'static,
        W: AsyncWrite + Unpin + Send + 'static,
    {
        let counters = Arc::clone(self.counters());
        let handle = SessionHandle::with_outbox(sid, self.new_outbox(), counters, None);
        for frames in &session.unwritten {
            handle.outbox().push_moved(frames);
        }
        if session.joined {
            handle.mark_in_namespace();
        }
        let heartbeat = self.heartbeat(sid).after_move(Instant::now(), session.due);
        let Some(Adopted { handler, in_place }) =
            self.acceptor().adopt(session.state, handle.clone())
        else {
            debug!(?sid, "cannot decode the state of a session that moved here");
            probe.close().await;
            return None;
        };
        debug!(?sid, "session moved to this node");
        self.registry().insert(&handle);
        self.counters().session_opened();
        let (source, sink) = probe.into_halves();
        let task = SessionTask {
            handle: handle.clone(),
            source,
            sink: sink.shared(),
            handler,
            rate_limiter: RateLimiter::with_limits(self.config().intake),
            registry: Arc::clone(self.registry()),
        };
        // Start reading only after the move is complete, so that packets find their sockets.
        let is_established = in_place.await;
        if !is_established {
            // The client reconnects and recovers from its last offset.
            handle.close(CloseReason::NoQuorum);
        }
        let notify_owner = async move {
            if is_established {
                owner.in_place().await;
            }
        };
        Some(Box::pin(join(task.run(heartbeat), notify_owner).map(drop)))
    }
}

/// Runs the probe until the client confirms, and returns the owner's decision.
async fn probed<R, W>(
    probe: &mut Probe<R, W>,
    owner: &mut dyn RemoteSession,
) -> Result<Taken, OwnerLost>
where
    R: AsyncRead + Unpin + Send,
    W: AsyncWrite + Unpin + Send,
{
    let lost = |_| OwnerLost;
    let first_packet = probe.first_packet().await.map_err(lost)?;
    if first_packet == FirstPacket::Other {
        return Err(OwnerLost);
    }
    // The owner releases the pending GET.
    owner.probed().await?;
    if first_packet == FirstPacket::Probe && !probe.confirmed().await.map_err(lost)? {
        return Err(OwnerLost);
    }
    owner.confirmed().await
}

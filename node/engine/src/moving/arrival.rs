//! The new owner's side: a WebSocket that wants the session of another node.

use std::sync::Arc;

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, join};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::{Instant, timeout};
use tracing::debug;

use super::super::close::CloseReason;
use super::super::intake::Intake;
use super::super::polling::{Begun, Probe};
use super::super::session::SessionHandle;
use super::super::sid::Sid;
use super::{Adopted, Carried, MovingSession, OwnerLost, RemoteSession, Taken};
use crate::engine::{Engine, WebSocketConnection};
use crate::session_task::SessionTask;
use roomcast_core::limits;

impl Engine {
    /// Moves the session of another node to a WebSocket that landed here, when its client goes
    /// through with it, and runs it to its end; or carries its bytes; else closes the WebSocket.
    pub async fn upgrade_elsewhere<R, W>(
        &self,
        sid: Sid,
        connection: WebSocketConnection<R, W>,
        owner: Box<dyn RemoteSession>,
    ) where
        R: AsyncRead + Unpin + Send + 'static,
        W: AsyncWrite + Unpin + Send + 'static,
    {
        // Both boxed: what the arrival takes is not to be memory of the idle session.
        if let Some(session) = Box::pin(self.take_over(sid, connection, owner)).await {
            session.await;
        }
    }

    /// The session that has arrived, to be run.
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
        let mut probe = Probe::new(connection, self.max_payload(), self.config().outbox);
        let probing = timeout(limits::PROBE_DEADLINE, probed(&mut probe, &mut *owner));
        match probing.await.unwrap_or(Err(OwnerLost)) {
            Ok(Taken::Session(session)) => return self.arrive(sid, session, probe, owner).await,
            Ok(Taken::Bytes) => {
                debug!(?sid, "a session's bytes are carried");
                let (read, write, received) = probe.into_parts();
                let client = Carried {
                    read: Box::new(read),
                    write: Box::new(write),
                    received,
                };
                owner.carry(client).await;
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
        let handle = SessionHandle::new(sid, self.config().outbox, counters, None);
        for frames in &session.unwritten {
            handle.outbox().admit_moved(frames);
        }
        if session.joined {
            handle.mark_in_namespace();
        }
        let heartbeat = self.heartbeat().moved(Instant::now(), session.due);
        let Some(Adopted { handler, in_place }) =
            self.acceptor().adopt(session.state, handle.clone())
        else {
            debug!(?sid, "a moved session is not understood");
            probe.close().await;
            return None;
        };
        debug!(?sid, "session arrives");
        self.registry().insert(&handle);
        self.counters().session_opened();
        let (source, sink) = probe.into_halves();
        let task = SessionTask {
            handle: handle.clone(),
            source,
            sink: sink.shared(),
            handler,
            intake: Intake::within(self.config().intake),
            registry: Arc::clone(self.registry()),
        };
        // Read only then: what a client says to a socket must find it.
        let placed = in_place.await;
        if !placed {
            // The client comes back with what it has.
            handle.close(CloseReason::NoQuorum);
        }
        let told = async move {
            if placed {
                owner.in_place().await;
            }
        };
        Some(Box::pin(join(task.run(heartbeat), told).map(drop)))
    }
}

/// Runs a probe to what its confirmation brings.
async fn probed<R, W>(
    probe: &mut Probe<R, W>,
    owner: &mut dyn RemoteSession,
) -> Result<Taken, OwnerLost>
where
    R: AsyncRead + Unpin + Send,
    W: AsyncWrite + Unpin + Send,
{
    let lost = |_| OwnerLost;
    let begun = probe.begun().await.map_err(lost)?;
    if begun == Begun::Abandoned {
        return Err(OwnerLost);
    }
    // Its owner releases the GET that waits.
    owner.probed().await?;
    if begun == Begun::Probed && !probe.confirmed().await.map_err(lost)? {
        return Err(OwnerLost);
    }
    owner.confirmed().await
}

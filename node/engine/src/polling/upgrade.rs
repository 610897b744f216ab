//! The upgrade from polling to WebSocket (Engine.IO v4, "Upgrade").
//!
//! The client sends `2probe`, receives `3probe`, pauses polling and confirms with `5`. Before the
//! confirmation, any WebSocket failure leaves the session on polling. The .NET and PHP clients skip
//! the probe and start with `5`.

use std::convert::Infallible;
use std::io;

use bytes::Bytes;
use roomcast_proto::engineio::Packet;
use roomcast_types::limits;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::oneshot;
use tokio::time::{interval, timeout};
use tracing::debug;

use super::request::Polling;
use crate::client::ClientKind;
use crate::close::CloseReason;
use crate::frames::Frames;
use crate::handover::Departure;
use crate::outbox::{Batch, Outbox};
use crate::transport::{FrameSink, PacketSource};
use crate::websocket::{WebSocketSink, WebSocketSource};
use crate::wire::{Framing, WebSocketConnection};

type AnyRead = Box<dyn AsyncRead + Send + Unpin>;
type AnyWrite = Box<dyn AsyncWrite + Send + Unpin>;

impl Polling {
    /// Probes a WebSocket and upgrades the session if the client confirms. Otherwise closes the
    /// WebSocket. Returns when that is decided, and the session task continues either way.
    pub(crate) async fn upgrade<R, W>(
        &self,
        connection: WebSocketConnection<R, W>,
        max_payload: usize,
        outbox: Outbox,
    ) where
        R: AsyncRead + Unpin + Send + 'static,
        W: AsyncWrite + Unpin + Send + 'static,
    {
        let sid = self.session().sid();
        let framing = Framing::new(sid, connection.deflate);
        let mut probe = Probe::new(boxed(connection), framing, max_payload, outbox);
        let Some(upgrading) = self.begin_upgrade() else {
            debug!(?sid, "rejected a second WebSocket upgrade for a session");
            return probe.close().await;
        };
        let confirmed = tokio::select! {
            biased;
            _ = self.session().closed() => false,
            confirmed = timeout(limits::PROBE_DEADLINE, probe.run(self)) => {
                matches!(confirmed, Ok(Ok(true)))
            }
        };
        if !confirmed {
            debug!(?sid, "upgrade abandoned");
            drop(upgrading);
            return probe.close().await;
        }
        let (source, sink) = probe.into_halves();
        upgrading.complete(source, sink).await;
    }

    /// Reserves the session for one upgrade. Returns `None` if another WebSocket is probing or has
    /// upgraded it.
    pub(crate) fn begin_upgrade(&self) -> Option<UpgradeGuard> {
        // Construct lazily: dropping an unused guard would end the other WebSocket's probe.
        self.link().begin_probe().then(|| UpgradeGuard {
            polling: self.clone(),
        })
    }

    /// Completes the pending GET with a NOOP, so that the client can pause polling.
    pub(crate) fn release_get(&self) {
        self.link().release_get(self.session().outbox());
    }

    /// Asks the session task to hand the session over, after the client confirmed on another node.
    /// Returns `None` if a POST is in flight.
    pub(crate) fn begin_departure(&self) -> Option<oneshot::Receiver<Departure>> {
        self.link().begin_departure(self.session().outbox())
    }

    /// Cancels the move after the session task declined it.
    pub(crate) fn end_departure(&self) {
        self.link().end_departure();
    }
}

/// A guard for an upgrade in progress. Dropping it lets another WebSocket probe.
#[derive(Debug)]
pub(crate) struct UpgradeGuard {
    polling: Polling,
}

impl UpgradeGuard {
    pub(crate) fn polling(&self) -> &Polling {
        &self.polling
    }

    /// Completes the upgrade with a tunnel to the node on which the client confirmed.
    pub(crate) async fn tunnel<R, W>(
        self,
        connection: WebSocketConnection<R, W>,
        max_payload: usize,
    ) where
        R: AsyncRead + Unpin + Send + 'static,
        W: AsyncWrite + Unpin + Send + 'static,
    {
        let connection = boxed(connection);
        let framing = Framing::new(self.polling.session().sid(), connection.deflate);
        let source =
            WebSocketSource::new(connection.read, max_payload, &connection.received, framing);
        let sink = WebSocketSink::new(connection.write, framing);
        self.complete(source, sink).await;
    }

    async fn complete(self, source: WebSocketSource<AnyRead>, sink: WebSocketSink<AnyWrite>) {
        let session = self.polling.session();
        let (sid, sink) = (session.sid(), sink.shared());
        match self.polling.link().upgrade(source, sink, session.outbox()) {
            Ok(()) => debug!(?sid, "upgraded to websocket"),
            Err(mut sink) => close(&mut sink).await,
        }
    }
}

impl Drop for UpgradeGuard {
    fn drop(&mut self) {
        self.polling.link().end_probe();
    }
}

/// The client's first packet on a WebSocket that is upgrading a session.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum FirstPacket {
    /// A probe. The confirmation follows.
    Probe,
    /// A confirmation without a probe.
    Upgrade,
    /// Any other packet, which aborts the upgrade.
    Other,
}

/// A WebSocket whose upgrade the client has not confirmed yet.
pub(crate) struct Probe<R, W> {
    source: WebSocketSource<R>,
    sink: WebSocketSink<W>,
    /// Collects replies to WebSocket pings and is never sent. No client pings during a probe.
    scratch: Outbox,
}

impl<R: AsyncRead + Unpin + Send, W: AsyncWrite + Unpin + Send> Probe<R, W> {
    pub(crate) fn new(
        connection: WebSocketConnection<R, W>,
        framing: Framing,
        max_payload: usize,
        outbox: Outbox,
    ) -> Self {
        Self {
            source: WebSocketSource::new(
                connection.read,
                max_payload,
                &connection.received,
                framing,
            ),
            sink: WebSocketSink::new(connection.write, framing),
            scratch: outbox,
        }
    }

    /// Runs until the client confirms. Returns false on any unexpected packet.
    ///
    /// The confirmation is polled before the release. A client that confirms right after its probe
    /// has no GET to release, and its later polling requests are rejected as late.
    async fn run(&mut self, polling: &Polling) -> io::Result<bool> {
        match self.first_packet().await? {
            FirstPacket::Probe => {}
            FirstPacket::Upgrade => {
                polling.release_get();
                return Ok(true);
            }
            FirstPacket::Other => return Ok(false),
        }
        tokio::select! {
            biased;
            confirmed = self.confirmed() => confirmed,
            never = keep_releasing_gets(polling) => match never {},
        }
    }

    /// Reads the client's first packet and replies if it is a probe.
    pub(crate) async fn first_packet(&mut self) -> io::Result<FirstPacket> {
        match self.source.next(&self.scratch).await {
            Ok(packet) if is_probe(&packet) => {
                self.reply_to_probe().await.map(|()| FirstPacket::Probe)
            }
            Ok(Packet::Upgrade) => Ok(FirstPacket::Upgrade),
            _ => Ok(FirstPacket::Other),
        }
    }

    /// Waits for the confirmation and replies to further probes. Returns false on any other packet.
    pub(crate) async fn confirmed(&mut self) -> io::Result<bool> {
        loop {
            match self.source.next(&self.scratch).await {
                Ok(Packet::Upgrade) => return Ok(true),
                Ok(packet) if is_probe(&packet) => self.reply_to_probe().await?,
                _ => return Ok(false),
            }
        }
    }

    async fn reply_to_probe(&mut self) -> io::Result<()> {
        let mut batch = Batch::from([Frames::heartbeat(b"3probe")]);
        while !batch.is_empty() {
            self.sink.write(&mut batch).await?;
        }
        self.sink.flush().await
    }

    /// Returns the transport halves with which the session continues.
    pub(crate) fn into_halves(self) -> (WebSocketSource<R>, WebSocketSink<W>) {
        (self.source, self.sink)
    }

    /// Returns the raw connection and the undecoded bytes. Call this after the confirmation.
    pub(crate) fn into_parts(self) -> (R, W, Bytes) {
        let (read, received) = self.source.into_parts();
        (read, self.sink.into_inner(), received)
    }

    pub(crate) async fn close(mut self) {
        close(&mut self.sink).await;
        timeout(limits::CLOSE_LINGER_DEADLINE, self.source.linger())
            .await
            .ok();
    }
}

/// Repeatedly releases the pending GET between the probe and the confirmation. A client may send
/// another GET before it has paused polling.
pub(crate) async fn keep_releasing_gets(polling: &Polling) -> Infallible {
    let mut release = interval(limits::PROBE_RELEASE_EVERY);
    release.reset_after(limits::PROBE_RELEASE_AFTER);
    loop {
        release.tick().await;
        polling.release_get();
    }
}

fn is_probe(packet: &Packet) -> bool {
    matches!(packet, Packet::Ping(data) if data == &Bytes::from_static(b"probe"))
}

fn boxed<R, W>(connection: WebSocketConnection<R, W>) -> WebSocketConnection<AnyRead, AnyWrite>
where
    R: AsyncRead + Unpin + Send + 'static,
    W: AsyncWrite + Unpin + Send + 'static,
{
    WebSocketConnection {
        read: Box::new(connection.read),
        write: Box::new(connection.write),
        received: connection.received,
        deflate: connection.deflate,
    }
}

async fn close<W: AsyncWrite + Unpin + Send>(sink: &mut WebSocketSink<W>) {
    let closing = sink.close(CloseReason::ClientClosed, None, ClientKind::default());
    if let Ok(Err(error)) = timeout(limits::CLOSE_FLUSH_DEADLINE, closing).await {
        debug!(%error, "failed to close a WebSocket that has no session");
    }
}

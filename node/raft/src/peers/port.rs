//! The peer port, which accepts and serves connections from other nodes.
//!
//! All peer connections are served here, so that they end together with consensus and a simulated
//! network can replace them. The port is open before this node has joined a cluster.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use hyper::server::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::service::TowerToHyperService;
use parking_lot::Mutex;
use roomcast_platform::edge::{self, TcpListener};
use roomcast_platform::listener::accept;
use roomcast_platform::logging::LogThrottle;
use roomcast_platform::tls::MemberStream;
use roomcast_proto::peer::peer_server::PeerServer;
use roomcast_types::limits::PEER_MESSAGE_BYTES_MAX;
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::timeout;
use tokio_util::io::InspectReader;
use tokio_util::sync::{CancellationToken, DropGuard};

use super::handlers::{PeerHandler, RaftHandler};
use super::keepalive::SilenceTimer;
use super::peers::Peers;
use super::settings::{
    KEEPALIVE_DATA_TIMEOUT, KEEPALIVE_SERVER_INTERVAL, SERVER_WINDOW_BYTES, STREAM_COUNT_MAX,
    stream_window_bytes,
};

/// How long to wait for the server task after its connections are told to close.
const STOP_TIMEOUT: Duration = Duration::from_secs(2);
static REJECTIONS: LogThrottle = LogThrottle::new();

/// The gRPC service for other nodes.
#[derive(Clone)]
pub(crate) struct PeerPort {
    /// Verifies request headers.
    pub(crate) peers: Arc<Peers>,
    /// Handles Raft RPCs.
    pub(crate) raft: Arc<dyn RaftHandler>,
    /// Handles the RPCs of the higher layers.
    pub(crate) handler: Arc<dyn PeerHandler>,
}

/// A handle to a running peer port. Dropping it stops the port.
#[derive(Debug)]
pub(crate) struct PortHandle {
    /// Stops the port and any other task that shares this token.
    pub(crate) stop: CancellationToken,
    _stop_on_drop: DropGuard,
    server: Mutex<Option<JoinHandle<()>>>,
}

impl PortHandle {
    /// Stops the port, and waits until all connections are closed.
    pub(crate) async fn end(&self) {
        self.stop.cancel();
        let server = self.server.lock().take();
        if let Some(mut server) = server
            && timeout(STOP_TIMEOUT, &mut server).await.is_err()
        {
            tracing::warn!("the peer port did not stop in time");
            server.abort();
        }
    }
}

impl PeerPort {
    /// Starts serving in a background task.
    pub(crate) fn start(self, listener: TcpListener) -> PortHandle {
        let stop = CancellationToken::new();
        let server = edge::spawn(self.serve(listener, stop.clone()));
        PortHandle {
            _stop_on_drop: stop.clone().drop_guard(),
            stop,
            server: Mutex::new(Some(server)),
        }
    }

    /// Serves connections until `stop` is cancelled, then aborts them. A graceful close would let
    /// long-lived streams stay open indefinitely.
    async fn serve(self, listener: TcpListener, stop: CancellationToken) {
        let tls = self.peers.tls.clone();
        let window = stream_window_bytes(&self.peers.memory);
        let service = PeerServer::new(self)
            .max_decoding_message_size(PEER_MESSAGE_BYTES_MAX)
            .max_encoding_message_size(PEER_MESSAGE_BYTES_MAX);
        let mut connections = JoinSet::new();
        loop {
            tokio::select! {
                biased;
                () = stop.cancelled() => break,
                Some(_) = connections.join_next() => {}
                (stream, remote) = accept(&listener) => {
                    let (tls, service) = (tls.clone(), service.clone());
                    connections.spawn(async move {
                        match tls.accept(stream).await {
                            Ok(link) => serve(link, service, window).await,
                            Err(error) => log_rejection(remote, &error),
                        }
                    });
                }
            }
        }
        connections.shutdown().await;
    }
}

/// Logs a rejected connection. The line is throttled, because anyone can connect at any rate. A
/// misconfigured node also logs the failure on its own side.
fn log_rejection(remote: SocketAddr, error: &io::Error) {
    REJECTIONS.count(&format!("{}: {error}", remote.ip()), |stranger, count| {
        tracing::warn!(
            stranger,
            count,
            "the peer port rejected a connection that failed the TLS handshake"
        );
    });
}

async fn serve(stream: MemberStream, service: PeerServer<PeerPort>, window: u32) {
    let timer = SilenceTimer::new();
    let silence = timer.clone();
    let stream = InspectReader::new(stream, move |_: &[u8]| silence.received());
    let service = TowerToHyperService::new(service);
    let served = http2::Builder::new(TokioExecutor::new())
        .timer(timer)
        .keep_alive_interval(KEEPALIVE_SERVER_INTERVAL)
        .keep_alive_timeout(KEEPALIVE_DATA_TIMEOUT)
        .initial_stream_window_size(window)
        .initial_connection_window_size(SERVER_WINDOW_BYTES.min(8 * window))
        .max_concurrent_streams(STREAM_COUNT_MAX)
        // Many forwarded clients can disconnect at once; that is not a reset attack.
        .max_pending_accept_reset_streams(STREAM_COUNT_MAX as usize)
        .serve_connection(TokioIo::new(stream), service)
        .await;
    if let Err(e) = served {
        tracing::debug!(error = %e, "a peer connection ended with an error");
    }
}

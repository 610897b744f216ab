//! The peer port: the one place where connections of other nodes are accepted and served, so that
//! all of them end when consensus does, and so that a simulated network can stand here. Served from
//! before this node has a cluster.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use hyper::server::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use parking_lot::Mutex;
use roomcast_proto::peer::peer_server::PeerServer;
use tokio::net::TcpListener;
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::timeout;
use tokio_util::sync::{CancellationToken, DropGuard};

use super::handlers::{PeerHandler, RaftHandler};
use super::peers::Peers;
use super::settings::{
    CONNECTION_WINDOW_BYTES, KEEPALIVE_SERVER_INTERVAL, KEEPALIVE_TIMEOUT, STREAM_COUNT_MAX,
    STREAM_WINDOW_BYTES,
};
use roomcast_base::listener::accept;
use roomcast_base::logging::Seldom;
use roomcast_base::tls::Link;
use roomcast_core::limits::PEER_MESSAGE_BYTES_MAX;

/// How long the port may take to end; its connections are cut before.
const END_TIMEOUT: Duration = Duration::from_secs(2);
static STRANGERS: Seldom = Seldom::new();

/// Who answers the other nodes.
pub(crate) struct PeerPort {
    /// Knows who may call.
    pub(crate) peers: Arc<Peers>,
    /// Consensus.
    pub(crate) raft: Arc<dyn RaftHandler>,
    /// The floors above it.
    pub(crate) above: Arc<dyn PeerHandler>,
}

/// A peer port that serves. It ends with this.
#[derive(Debug)]
pub(crate) struct Serving {
    /// Ends it, and whatever else goes with it.
    pub(crate) stop: CancellationToken,
    _stop_on_drop: DropGuard,
    server: Mutex<Option<JoinHandle<()>>>,
}

impl Serving {
    /// Returns when all connections are cut.
    pub(crate) async fn end(&self) {
        self.stop.cancel();
        let server = self.server.lock().take();
        if let Some(mut server) = server
            && timeout(END_TIMEOUT, &mut server).await.is_err()
        {
            tracing::warn!("the peer port did not end in time");
            server.abort();
        }
    }
}

impl PeerPort {
    /// Begins to serve.
    pub(crate) fn start(self, listener: TcpListener) -> Serving {
        let stop = CancellationToken::new();
        let server = tokio::spawn(self.serve(listener, stop.clone()));
        Serving {
            _stop_on_drop: stop.clone().drop_guard(),
            stop,
            server: Mutex::new(Some(server)),
        }
    }

    /// Accepts and serves until `stop` is cancelled; then cuts every connection, because long-lived
    /// streams would keep them open as long as the other node likes.
    async fn serve(self, listener: TcpListener, stop: CancellationToken) {
        let tls = self.peers.tls.clone();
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
                        let link = match tls {
                            None => Ok(Link::Plain(stream)),
                            Some(tls) => tls.accept(stream).await,
                        };
                        match link {
                            Ok(link) => serve_connection(link, service).await,
                            Err(error) => told(remote, &error),
                        }
                    });
                }
            }
        }
        connections.shutdown().await;
    }
}

/// A node with a wrong certificate is told of at its own end, too; but strangers come as often as
/// they like.
fn told(remote: SocketAddr, error: &io::Error) {
    STRANGERS.count(&format!("{}: {error}", remote.ip()), |stranger, count| {
        tracing::warn!(
            stranger,
            count,
            "the peer port is closed to who is no member"
        );
    });
}

async fn serve_connection(stream: Link, service: PeerServer<PeerPort>) {
    let served = http2::Builder::new(TokioExecutor::new())
        .timer(TokioTimer::new())
        .keep_alive_interval(KEEPALIVE_SERVER_INTERVAL)
        .keep_alive_timeout(KEEPALIVE_TIMEOUT)
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .max_concurrent_streams(STREAM_COUNT_MAX)
        // Many clients that leave at once are no attack of the node that forwarded for them.
        .max_pending_accept_reset_streams(STREAM_COUNT_MAX as usize)
        .serve_connection(TokioIo::new(stream), TowerToHyperService::new(service))
        .await;
    if let Err(e) = served {
        tracing::debug!(error = %e, "a peer's connection ended");
    }
}

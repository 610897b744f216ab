//! Opens the connections of a channel, directly or on a detour.

use std::io;
use std::pin::pin;
use std::sync::Arc;

use http::Uri;
use hyper_util::rt::TokioIo;
use roomcast_platform::edge;
use roomcast_platform::tls::{MemberStream, MemberTls};
use roomcast_proto::peer::peer_client::PeerClient;
use roomcast_types::limits::PEER_MESSAGE_BYTES_MAX;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::{Instant, timeout};
use tokio_util::task::AbortOnDropHandle;
use tonic::transport::{Channel, Endpoint};
use tower::{BoxError, ServiceExt, service_fn};

use super::liveness::{Liveness, Watched};
use super::route::{Detour, Path, Route};
use super::settings::{
    CLIENT_WINDOW_BYTES, CONNECT_SLOW_AFTER, CONNECT_TIMEOUT, FAILURE_STALE_AFTER,
    KEEPALIVE_DATA_INTERVAL, KEEPALIVE_DATA_TIMEOUT, KEEPALIVE_INTERVAL, KEEPALIVE_TIMEOUT,
    STREAM_WINDOW_BYTES, TLS_CONNECT_TIMEOUT,
};
use super::tunnel;

/// A direct connection, or a tunnel.
trait ByteStream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> ByteStream for S {}

/// What a channel needs to open a connection.
#[derive(Clone)]
pub(super) struct Dialer {
    pub(super) address: String,
    pub(super) tls: MemberTls,
    pub(super) route: Arc<Route>,
    /// The flow-control window of one stream, in bytes.
    pub(super) stream_window: u32,
}

/// Creates a channel that connects directly on first use, and reconnects after a failure.
pub(crate) fn connect_lazily(address: &str, tls: &MemberTls) -> Option<Channel> {
    connect_by(address, tls, None)
}

/// Like [`connect_lazily`], on a detour if there is one.
pub(super) fn connect_by(
    address: &str,
    tls: &MemberTls,
    detour: Option<Detour>,
) -> Option<Channel> {
    Dialer::new(address, tls, detour).channel(Liveness::Alone)
}

impl Dialer {
    fn new(address: &str, tls: &MemberTls, detour: Option<Detour>) -> Self {
        Self {
            address: address.to_owned(),
            tls: tls.clone(),
            route: Route::fixed(detour),
            stream_window: STREAM_WINDOW_BYTES,
        }
    }

    /// Returns `None` if the address is invalid.
    pub(super) fn channel(self, liveness: Liveness) -> Option<Channel> {
        let endpoint = match Endpoint::from_shared(format!("http://{}", self.address)) {
            Ok(endpoint) => endpoint,
            Err(e) => {
                tracing::error!(address = self.address, error = %e, "invalid peer address");
                return None;
            }
        };
        let (ping_interval, ping_timeout) = match liveness {
            Liveness::Alone | Liveness::Control(_) => (KEEPALIVE_INTERVAL, KEEPALIVE_TIMEOUT),
            Liveness::Data(_) => (KEEPALIVE_DATA_INTERVAL, KEEPALIVE_DATA_TIMEOUT),
        };
        let endpoint = endpoint
            .http2_keep_alive_interval(ping_interval)
            .keep_alive_timeout(ping_timeout)
            .keep_alive_while_idle(true)
            .initial_stream_window_size(self.stream_window)
            .initial_connection_window_size(CLIENT_WINDOW_BYTES);
        let watch = move |(stream, path)| TokioIo::new(Watched::new(stream, liveness, path));
        let connector = service_fn(move |_: Uri| self.clone().connect());
        Some(endpoint.connect_with_connector_lazy(connector.map_response(watch)))
    }

    /// A channel stops polling a connection attempt when its request is cancelled, and reports the
    /// attempt's result to the next request. That request may come long after the network has
    /// healed, or after the peer has restarted. Each attempt therefore runs in a task, and a result
    /// that no request has awaited is discarded.
    async fn connect(self) -> Result<(Box<dyn ByteStream>, Path), BoxError> {
        loop {
            let dialer = self.clone();
            let attempt = async move { (dialer.attempt().await, Instant::now()) };
            match AbortOnDropHandle::new(edge::spawn(attempt)).await? {
                (Err(_), failed) if failed.elapsed() > FAILURE_STALE_AFTER => {}
                // No ping has checked this connection since.
                (Ok(_), opened) if opened.elapsed() > KEEPALIVE_INTERVAL => {}
                (connected, _) => return connected,
            }
        }
    }

    /// Starts again when the route changes, so that the waiting requests take the new path.
    async fn attempt(&self) -> Result<(Box<dyn ByteStream>, Path), BoxError> {
        loop {
            let path = self.route.path();
            let opening = async {
                let mut opening = pin!(self.open(&path));
                if let Ok(opened) = timeout(CONNECT_SLOW_AFTER, &mut opening).await {
                    return opened;
                }
                path.suspect();
                opening.await
            };
            let opened = path.replaced.run_until_cancelled(opening).await;
            if let Some(opened) = opened {
                return Ok((opened?, path));
            }
        }
    }

    async fn open(&self, path: &Path) -> Result<Box<dyn ByteStream>, BoxError> {
        let Some(Detour { address, request }) = path.detour.clone() else {
            return Ok(Box::new(connect_directly(&self.address, &self.tls).await?));
        };
        let member = Self {
            stream_window: self.stream_window,
            ..Self::new(&address, &self.tls, None)
        };
        // Its pings can wait behind data. The connection in the tunnel has its own.
        let channel = member.channel(Liveness::Data(Arc::default()));
        let client = peer_client(channel.ok_or("the address of a member is invalid")?);
        let opening = tunnel::open(client, request);
        let opened = timeout(TLS_CONNECT_TIMEOUT, opening).await;
        Ok(Box::new(opened.map_err(io::Error::from)??))
    }
}

/// Opens an authenticated connection to a peer port.
pub(super) async fn connect_directly(
    address: &str,
    tls: &MemberTls,
) -> Result<MemberStream, BoxError> {
    let address: Uri = format!("http://{address}").parse()?;
    let secured = async {
        let stream = edge::connector(CONNECT_TIMEOUT).oneshot(address);
        let stream = stream.await.map_err(io::Error::other)?;
        tls.connect(stream.into_inner()).await
    };
    let secured = timeout(TLS_CONNECT_TIMEOUT, secured).await;
    Ok(secured.map_err(io::Error::from)??)
}

/// Creates a gRPC client with the message size limits for peers.
pub(crate) fn peer_client(channel: Channel) -> PeerClient<Channel> {
    PeerClient::new(channel)
        .max_decoding_message_size(PEER_MESSAGE_BYTES_MAX)
        .max_encoding_message_size(PEER_MESSAGE_BYTES_MAX)
}

#[cfg(test)]
mod tests {
    use roomcast_proto::peer as pb;
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn a_busy_node_has_time_for_its_handshake() {
        let tls = MemberTls::default();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let mut client = peer_client(connect_lazily(&address, &tls).unwrap());
        tokio::spawn(async move { client.vote(pb::VoteRequest::default()).await });
        let (stream, _) = listener.accept().await.unwrap();
        tokio::time::sleep(CONNECT_TIMEOUT.mul_f32(1.3)).await;
        tls.accept(stream).await.unwrap();
    }

    #[tokio::test]
    async fn a_connection_that_no_request_awaited_is_replaced() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let tls = MemberTls::default();
        let mut attempt = Box::pin(Dialer::new(&address, &tls, None).connect());
        assert!(futures_util::poll!(&mut attempt).is_pending());
        let accept = async || tls.accept(listener.accept().await?.0).await;
        // The peer restarts while nothing polls the attempt.
        drop(accept().await.unwrap());
        tokio::time::sleep(2 * KEEPALIVE_INTERVAL).await;
        let (connection, second) = tokio::join!(attempt, timeout(10 * CONNECT_TIMEOUT, accept()));
        connection.unwrap();
        assert!(second.is_ok(), "the request got the closed connection");
    }
}

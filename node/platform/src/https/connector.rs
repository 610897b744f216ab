//! Opens the connection for a URL: to its server, to a proxy, or through a proxy's tunnel.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use http::Uri;
use hyper::rt::{Read, ReadBufCursor, Write};
use hyper_rustls::{HttpsConnector, MaybeHttpsStream};
use hyper_util::client::legacy::connect::proxy::Tunnel;
use hyper_util::client::legacy::connect::{Connected, Connection, HttpConnector};
use rustls::ClientConfig;
use tower::{BoxError, Service, ServiceExt};

use super::proxies::Proxies;
use super::url::uses_tls;

/// Opens connections. The caller adds the TLS session with the server.
#[derive(Clone)]
pub(super) struct Connector {
    tcp: HttpConnector,
    /// For a proxy whose own URL is `https`.
    tls: Arc<ClientConfig>,
    proxies: Arc<Proxies>,
}

impl Connector {
    pub(super) fn new(
        tls: Arc<ClientConfig>,
        proxies: Arc<Proxies>,
        timeout: Option<Duration>,
    ) -> Self {
        let mut tcp = HttpConnector::new();
        tcp.enforce_http(false);
        tcp.set_nodelay(true);
        tcp.set_connect_timeout(timeout);
        Self { tcp, tls, proxies }
    }

    async fn connect(self, url: Uri) -> Result<Stream, BoxError> {
        let proxy = self.proxies.select(&url);
        let is_forwarded = proxy.is_some() && !uses_tls(&url);
        let to_proxy = HttpsConnector::from((self.tcp.clone(), self.tls));
        let io = match proxy {
            None => MaybeHttpsStream::Http(self.tcp.oneshot(url).await?),
            Some(proxy) if is_forwarded => to_proxy.oneshot(proxy.uri().clone()).await?,
            Some(proxy) => {
                let mut tunnel = Tunnel::new(proxy.uri().clone(), to_proxy);
                if let Some(credentials) = proxy.basic_auth() {
                    tunnel = tunnel.with_auth(credentials.clone());
                }
                tunnel.call(url).await?
            }
        };
        Ok(Stream { io, is_forwarded })
    }
}

impl Service<Uri> for Connector {
    type Response = Stream;
    type Error = BoxError;
    type Future = Pin<Box<dyn Future<Output = Result<Stream, BoxError>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, url: Uri) -> Self::Future {
        Box::pin(self.clone().connect(url))
    }
}

/// An open connection.
pub(super) struct Stream {
    io: MaybeHttpsStream<<HttpConnector as Service<Uri>>::Response>,
    /// A proxy reads the requests, so each must name its whole URL (RFC 9112, 3.2.2).
    is_forwarded: bool,
}

impl Connection for Stream {
    fn connected(&self) -> Connected {
        self.io.connected().proxy(self.is_forwarded)
    }
}

impl Read for Stream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: ReadBufCursor<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_read(cx, buffer)
    }
}

impl Write for Stream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(cx)
    }
}

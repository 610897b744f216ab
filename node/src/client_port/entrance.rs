//! What comes before HTTP on a new connection: a proxy's header, and the handshake of TLS. Both
//! happen in the connection's own task, under its place in the limit.

use std::io;
use std::net::SocketAddr;

use tokio::net::TcpStream;
use tokio::time::timeout;

use super::proxy_header::{self, Sender};
use super::settings::HttpSettings;
use roomcast_base::tls::Link;
use roomcast_core::limits;

/// Brings a connection to where HTTP may begin, and tells whose it is.
///
/// # Errors
/// When what comes first is not what the port takes, or takes too long.
pub(super) async fn enter(
    http: &HttpSettings,
    mut stream: TcpStream,
    mut remote: SocketAddr,
) -> io::Result<(Link, SocketAddr)> {
    if !http.trusted_proxies.is_empty() {
        let sender = match http.trusted_proxies.contains(remote.ip()) {
            true => Sender::Trusted,
            false => Sender::Stranger,
        };
        let taking = proxy_header::take(&mut stream, sender);
        let client = timeout(limits::TLS_HANDSHAKE_TIMEOUT, taking).await??;
        remote = client.unwrap_or(remote);
    }
    let link = match &http.tls {
        None => Link::Plain(stream),
        // Boxed: a handshake is large, and plain connections would have room for one, too.
        Some(tls) => Link::Secured(Box::new(Box::pin(tls.accept(stream)).await?.into())),
    };
    Ok((link, remote))
}

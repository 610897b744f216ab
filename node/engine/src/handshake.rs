//! The request with which a client opened its session.

use std::fmt;
use std::net::SocketAddr;

use http::HeaderMap;
use roomcast_proto::engineio::v3;

use super::headers::select_headers;

/// The request with which a client opened its session.
///
/// It may contain secrets (query, `authorization`, `cookie`), so the upper layer keeps only what it
/// needs, and `Debug` omits all values.
#[derive(Clone)]
pub struct Handshake {
    /// Query parameters in their order, decoded, without `transport` and `sid`. `EIO` is present
    /// only for a Socket.IO 2 client, with the value `3`.
    pub query: Vec<(String, String)>,
    /// Request headers without the connection-level ones, limited to
    /// `HANDSHAKE_HEADER_BYTES_MAX`. `HEADERS_KEPT` come first, then the others
    /// in request order. Headers over the limit are dropped and counted in a metric.
    pub headers: HeaderMap,
    /// The client's address: the TCP peer, or the address that a trusted proxy reports. The port is
    /// 0 if the proxy does not report it.
    pub remote: SocketAddr,
}

impl Handshake {
    /// Creates a handshake that keeps only the headers that describe the client. An application
    /// needs this only to test its handlers.
    #[must_use]
    pub fn new(mut query: Vec<(String, String)>, headers: &HeaderMap, remote: SocketAddr) -> Self {
        // The query lives as long as the connection.
        query.shrink_to_fit();
        Self {
            query,
            headers: select_headers(headers),
            remote,
        }
    }

    /// The first query parameter of this name.
    #[must_use]
    pub fn query(&self, name: &str) -> Option<&str> {
        self.query
            .iter()
            .find(|(key, _)| key == name)
            .map(|(_, value)| value.as_str())
    }

    /// Whether the client uses Engine.IO 3, and therefore Socket.IO 2.
    #[must_use]
    pub fn is_eio3(&self) -> bool {
        self.query("EIO") == Some(v3::VERSION)
    }

    /// The first value of this header, if it is valid UTF-8.
    #[must_use]
    pub fn header(&self, name: &str) -> Option<&str> {
        let value = self.headers.get(name)?;
        std::str::from_utf8(value.as_bytes()).ok()
    }
}

impl fmt::Debug for Handshake {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names: Vec<&str> = self.query.iter().map(|(name, _)| name.as_str()).collect();
        f.debug_struct("Handshake")
            .field("query", &names)
            .field("headers", &self.headers.keys().collect::<Vec<_>>())
            .field("remote", &self.remote)
            .finish()
    }
}

//! Opens TCP and TLS connections, and holds the settings that all transports share.

use std::sync::{Arc, OnceLock};

use http::HeaderMap;
use parking_lot::Mutex;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_rustls::rustls::pki_types::ServerName;
use tokio_util::either::Either;

use crate::endpoint::Endpoint;
use crate::options::ClientOptions;
use crate::tls::Tls;
use crate::transport::TransportError;

/// A connection with or without TLS.
pub(super) type ByteStream = Either<TcpStream, Box<TlsStream<TcpStream>>>;

/// Opens connections to endpoints.
pub(crate) struct Dialer {
    /// Added to every URL.
    pub(super) query: Vec<(String, String)>,
    /// Added to every request. The application may change them.
    pub(super) headers: Arc<Mutex<HeaderMap>>,
    /// The maximum size of an incoming message.
    pub(super) message_bytes_max: usize,
    tls: Tls,
    /// Built from `tls` on first use.
    secure: OnceLock<TlsConnector>,
}

impl Dialer {
    pub(crate) fn new(options: &ClientOptions, headers: Arc<Mutex<HeaderMap>>, tls: Tls) -> Self {
        Self {
            query: options.query.clone(),
            headers,
            message_bytes_max: options.message_bytes_max,
            tls,
            secure: OnceLock::new(),
        }
    }

    /// Connects to `endpoint`, and verifies its certificate if it uses TLS.
    pub(super) async fn dial(&self, endpoint: &Endpoint) -> Result<ByteStream, TransportError> {
        let stream = TcpStream::connect(endpoint.authority()).await;
        let stream = stream.map_err(TransportError::failed)?;
        // Events are small and latency matters. Without the option the client still works, only
        // slower.
        if let Err(error) = stream.set_nodelay(true) {
            tracing::debug!(%error, "failed to set TCP_NODELAY");
        }
        let Some(host) = endpoint.secure_host() else {
            return Ok(Either::Left(stream));
        };
        let connector = match self.secure.get() {
            Some(connector) => connector,
            None => {
                let connector = self.tls.connector().map_err(TransportError::Failed)?;
                self.secure.get_or_init(|| connector)
            }
        };
        let name = ServerName::try_from(host.to_owned()).map_err(TransportError::failed)?;
        match connector.connect(name, stream).await {
            Ok(stream) => Ok(Either::Right(Box::new(stream))),
            Err(error) => Err(TransportError::Failed(format!("tls: {error}"))),
        }
    }
}

//! A URL of the cluster, and the WebSocket to it.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};

use http::Uri;
use roomcast_load::socket::LeanSocket;
use roomcast_load::websocket::WebSocket;
use serde::Deserialize;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::client::Resumption;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName};
use tokio_rustls::rustls::{self, ClientConfig, RootCertStore};
use tokio_util::either::Either;

/// A node or a load balancer.
#[derive(Clone)]
pub(crate) struct Target {
    pub(crate) has_tls: bool,
    pub(crate) namespace: String,
    authority: String,
    host: String,
    port: u16,
    query: String,
}

impl Target {
    pub(crate) fn parse(text: &str) -> Result<Self, &'static str> {
        const EXPECTED: &str = "expected: http[s]://HOST[:PORT][/NAMESPACE][?QUERY]";
        let uri: Uri = text.parse().map_err(|_| EXPECTED)?;
        let (has_tls, default_port) = match uri.scheme_str() {
            Some("http" | "ws") => (false, 80),
            Some("https" | "wss") => (true, 443),
            _ => return Err(EXPECTED),
        };
        let authority = uri.authority().ok_or(EXPECTED)?;
        let port = match authority.as_str() == authority.host() {
            true => default_port,
            false => authority.port_u16().ok_or(EXPECTED)?,
        };
        let namespace = format!("/{}", uri.path().trim_matches('/'));
        if authority.host().is_empty()
            || authority.as_str().contains('@')
            || namespace.contains(',')
        {
            return Err(EXPECTED);
        }
        if namespace.ends_with("/socket.io") {
            return Err("the path of a URL is the namespace; set the HTTP path with --path");
        }
        Ok(Self {
            has_tls,
            namespace,
            authority: authority.to_string(),
            host: authority.host().trim_matches(['[', ']']).to_owned(),
            port,
            query: uri
                .query()
                .map(|query| format!("&{query}"))
                .unwrap_or_default(),
        })
    }

    /// Opens a WebSocket.
    pub(crate) async fn open(
        &self,
        tls: &TlsConnector,
        path: &str,
    ) -> io::Result<(LeanSocket, Limits)> {
        let stream = TcpStream::connect((self.host.as_str(), self.port)).await?;
        stream.set_nodelay(true)?;
        let stream = if self.has_tls {
            let name = ServerName::try_from(self.host.clone()).map_err(io::Error::other)?;
            Either::Right(Box::new(Box::pin(tls.connect(name, stream)).await?))
        } else {
            Either::Left(stream)
        };
        let websocket = WebSocket::open(stream, &self.authority, (path, &self.query), "").await?;
        let mut socket = LeanSocket::over(websocket);
        let open = socket.next().await?;
        let limits = serde_json::from_slice(open.strip_prefix(b"0").unwrap_or_default());
        let limits = limits.map_err(|_| io::Error::other("the server is not a Socket.IO server"));
        Ok((socket, limits?))
    }
}

/// Omits the query, which may contain a secret.
impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scheme = if self.has_tls { "https" } else { "http" };
        write!(f, "{scheme}://{}", self.authority)
    }
}

/// The limits in a server's first packet.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Limits {
    ping_interval: u64,
    ping_timeout: u64,
    pub(crate) max_payload: usize,
}

impl Limits {
    /// The time after which a silent server counts as dead.
    pub(crate) fn silence_max(&self) -> Duration {
        Duration::from_millis(self.ping_interval.saturating_add(self.ping_timeout))
    }
}

/// What the user can check after a failure of [`Target::open`].
pub(crate) fn hint(error: &io::Error) -> &'static str {
    match error.get_ref().and_then(|inner| inner.downcast_ref()) {
        Some(rustls::Error::InvalidCertificate(_)) => "check the host name and --ca-file",
        _ => "check the URL's scheme, host and client port, and --path",
    }
}

/// Trusts the certificates in the file, or otherwise those of the system.
pub(crate) fn tls(targets: &[Target], ca_file: Option<&Path>) -> io::Result<TlsConnector> {
    let mut roots = RootCertStore::empty();
    if let Some(file) = ca_file {
        let failure = |why| io::Error::other(format!("--ca-file {}: {why}", file.display()));
        let text = std::fs::read_to_string(file).map_err(|error| failure(error.to_string()))?;
        let pem = text.trim_start_matches('\u{feff}').as_bytes();
        roots.add_parsable_certificates(CertificateDer::pem_slice_iter(pem).map_while(Result::ok));
        if roots.is_empty() {
            return Err(failure("no certificate; expected: PEM".to_owned()));
        }
    } else if targets.iter().any(|target| target.has_tls) {
        roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    }
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let builder =
        ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    let builder = builder.map_err(io::Error::other)?;
    let mut config = builder.with_root_certificates(roots).with_no_client_auth();
    // Real clients do not share TLS sessions, so each costs the server a full handshake.
    config.resumption = Resumption::disabled();
    Ok(Arc::new(config).into())
}

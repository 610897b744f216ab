//! What a test needs to reach a cluster whose ports require TLS and an API token.

use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use tempfile::TempDir;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName};
use tokio_rustls::rustls::{ClientConfig, RootCertStore};

/// The trusted authorities and the API token. The folder with the cluster's files lives as long as
/// this value.
pub struct Credentials {
    /// Trusts the authorities of the nodes and of HAProxy. Their certificates are valid for
    /// `localhost` and `127.0.0.1`.
    pub tls: Arc<ClientConfig>,
    /// The authorities' certificates as PEM.
    pub ca_pem: String,
    /// An API token with all scopes.
    pub api_token: String,
    folder: TempDir,
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Credentials")
            .field("folder", &self.folder)
            .finish_non_exhaustive()
    }
}

impl Credentials {
    /// Creates an API token, and writes it and the authorities' certificates into the folder.
    pub(crate) fn new(ca_pem: String, folder: TempDir) -> io::Result<Self> {
        let mut roots = RootCertStore::empty();
        for certificate in CertificateDer::pem_slice_iter(ca_pem.as_bytes()) {
            let added = roots.add(certificate.map_err(io::Error::other)?);
            added.map_err(io::Error::other)?;
        }
        let tls = ClientConfig::builder().with_root_certificates(roots);
        let credentials = Self {
            tls: Arc::new(tls.with_no_client_auth()),
            ca_pem,
            api_token: format!(
                "{:032x}{:032x}",
                rand::random::<u128>(),
                rand::random::<u128>()
            ),
            folder,
        };
        std::fs::write(credentials.ca_file(), &credentials.ca_pem)?;
        std::fs::write(credentials.api_token_file(), &credentials.api_token)?;
        Ok(credentials)
    }

    /// The folder with the cluster's configuration, certificates and keys.
    #[must_use]
    pub fn folder(&self) -> &Path {
        self.folder.path()
    }

    /// A file with [`Credentials::ca_pem`].
    #[must_use]
    pub fn ca_file(&self) -> PathBuf {
        self.folder().join("service-ca.crt")
    }

    /// A file with [`Credentials::api_token`].
    #[must_use]
    pub fn api_token_file(&self) -> PathBuf {
        self.folder().join("ops-token")
    }

    /// Opens a TLS connection to a client port, an API port or HAProxy.
    ///
    /// # Errors
    /// When the connection or the handshake fails.
    pub async fn connect(&self, addr: SocketAddr) -> io::Result<TlsStream<TcpStream>> {
        self.secure(TcpStream::connect(addr).await?).await
    }

    /// Performs the TLS handshake on a connection, for example one with a small receive buffer.
    ///
    /// # Errors
    /// When the handshake fails.
    pub async fn secure(&self, stream: TcpStream) -> io::Result<TlsStream<TcpStream>> {
        stream.set_nodelay(true)?;
        let name = ServerName::from(stream.peer_addr()?.ip());
        let connector = TlsConnector::from(Arc::clone(&self.tls));
        connector.connect(name, stream).await
    }
}

/// An address, with the credentials that it requires. A plain address converts into an endpoint.
#[derive(Debug, Clone)]
pub struct Endpoint {
    /// The port's address.
    pub addr: SocketAddr,
    /// With credentials, a request uses TLS. Outside `/socket.io/`, it carries the API token.
    pub credentials: Option<Arc<Credentials>>,
}

impl From<SocketAddr> for Endpoint {
    fn from(addr: SocketAddr) -> Self {
        Self {
            addr,
            credentials: None,
        }
    }
}

impl From<&Self> for Endpoint {
    fn from(endpoint: &Self) -> Self {
        endpoint.clone()
    }
}

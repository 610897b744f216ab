//! Mutual TLS between nodes.
//!
//! Both ends present a raw public key (RFC 7250) that is derived from the cluster secret. Such a
//! key has no name and no expiry, so neither addresses nor clocks matter.

use std::io;
use std::sync::{Arc, LazyLock};

use rustls::client::{AlwaysResolvesClientRawPublicKeys, Resumption};
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::server::{AlwaysResolvesServerRawPublicKeys, NoServerSessionStorage};
use rustls::sign::CertifiedKey;
use rustls::version::TLS13;
use rustls::{ClientConfig, Error, ServerConfig};
use tokio_rustls::{TlsAcceptor, TlsConnector};

use super::failure::handshake;
use super::member_keys::MemberKeys;
use super::member_stream::MemberStream;
use super::mismatch::explain;
use super::provider::provider;
use super::secret::ClusterSecret;
use super::stream::MaybeTlsStream;
use crate::edge::{self, TcpStream};

/// The port's label in metrics.
const PORT: &str = "peer";
/// The ALPN name of HTTP/2 between nodes. It differs from `h2`, so that other ports reject it.
const PROTOCOL: &[u8] = b"roomcast";
/// A placeholder: rustls requires a server name, but it is never checked.
const NAME: &str = "node.invalid";

/// The TLS configuration for connections between nodes. Clones share it.
#[derive(Clone)]
pub struct MemberTls {
    server: Arc<ServerConfig>,
    client: Arc<ClientConfig>,
    has_secret: bool,
}

impl MemberTls {
    /// Derives the keys. Without a secret, it uses a random one, so that no node is accepted.
    #[must_use]
    pub fn new(secret: Option<&ClusterSecret>) -> Self {
        let has_secret = secret.is_some();
        let secret = secret.cloned().unwrap_or_else(ClusterSecret::random);
        let tls = key_pairs(&secret).and_then(|pairs| Self::with_keys(pairs, has_secret));
        tls.expect("the provider has Ed25519 and TLS 1.3")
    }

    /// Presents the first key, and accepts all of them.
    pub(super) fn with_keys(pairs: Vec<CertifiedKey>, has_secret: bool) -> Result<Self, Error> {
        let (server, client) = configs(pairs)?;
        Ok(Self {
            server: Arc::new(server),
            client: Arc::new(client),
            has_secret,
        })
    }

    /// Whether other nodes can have this node's secret.
    #[must_use]
    pub fn has_secret(&self) -> bool {
        self.has_secret
    }

    /// Performs the server handshake with another node, with a timeout.
    ///
    /// # Errors
    /// The peer is not a node of this cluster. The error names the likely cause, and the failure is
    /// counted in a metric.
    pub async fn accept(&self, stream: TcpStream) -> io::Result<MemberStream> {
        if edge::is_simulated() {
            return Ok(MemberStream(MaybeTlsStream::Plain(stream)));
        }
        let acceptor = TlsAcceptor::from(Arc::clone(&self.server));
        let accepted = handshake(PORT, acceptor.accept(stream));
        let stream = accepted.await.map_err(explain)?;
        Ok(MemberStream(MaybeTlsStream::Tls(Box::new(stream.into()))))
    }

    /// Performs the client handshake with another node. The caller sets the timeout.
    ///
    /// # Errors
    /// The peer is not a node of this cluster. The error names the likely cause.
    pub async fn connect(&self, stream: TcpStream) -> io::Result<MemberStream> {
        if edge::is_simulated() {
            return Ok(MemberStream(MaybeTlsStream::Plain(stream)));
        }
        let name = ServerName::try_from(NAME).expect("NAME is a valid DNS name");
        let connector = TlsConnector::from(Arc::clone(&self.client));
        let stream = connector.connect(name, stream).await.map_err(explain)?;
        Ok(MemberStream(MaybeTlsStream::Tls(Box::new(stream.into()))))
    }
}

/// Uses a random secret that only the nodes in this process have.
impl Default for MemberTls {
    fn default() -> Self {
        static OF_PROCESS: LazyLock<MemberTls> =
            LazyLock::new(|| MemberTls::new(Some(&ClusterSecret::random())));
        OF_PROCESS.clone()
    }
}

impl std::fmt::Debug for MemberTls {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("MemberTls")
    }
}

/// The key pair of each secret, in order.
pub(super) fn key_pairs(secret: &ClusterSecret) -> Result<Vec<CertifiedKey>, Error> {
    let pair = |private| {
        let key = provider().key_provider.load_private_key(private)?;
        let public = key.public_key().ok_or(Error::NoCertificatesPresented)?;
        let public = CertificateDer::from(public.to_vec());
        Ok(CertifiedKey::new(vec![public], key))
    };
    secret.keys().map(pair).collect()
}

fn configs(mut pairs: Vec<CertifiedKey>) -> Result<(ServerConfig, ClientConfig), Error> {
    let trusted = pairs.iter().flat_map(|pair| pair.cert.clone());
    let trusted = Arc::new(MemberKeys::new(trusted.collect()));
    let own = Arc::new(pairs.swap_remove(0));

    let resolver = AlwaysResolvesServerRawPublicKeys::new(Arc::clone(&own));
    let mut server = ServerConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&TLS13])?
        .with_client_cert_verifier(Arc::<MemberKeys>::clone(&trusted))
        .with_cert_resolver(Arc::new(resolver));
    server.alpn_protocols = vec![PROTOCOL.to_vec()];
    // Disable resumption, because a resumed session presents no key.
    server.session_storage = Arc::new(NoServerSessionStorage {});
    server.send_tls13_tickets = 0;

    let mut client = ClientConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&TLS13])?
        .dangerous()
        .with_custom_certificate_verifier(trusted)
        .with_client_cert_resolver(Arc::new(AlwaysResolvesClientRawPublicKeys::new(own)));
    client.alpn_protocols = vec![PROTOCOL.to_vec()];
    client.enable_sni = false;
    client.resumption = Resumption::disabled();
    Ok((server, client))
}

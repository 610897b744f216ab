//! Mutual TLS between nodes.
//!
//! Any certificate signed by the cluster's CA identifies a member. Host names are not checked,
//! because pods change their addresses.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::SystemTime;

use rustls::client::ResolvesClientCert;
use rustls::client::Resumption;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use rustls::sign::SingleCertAndKey;
use rustls::version::TLS13;
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, Error, RootCertStore, ServerConfig,
    SignatureScheme,
};
use tokio_rustls::{TlsAcceptor, TlsConnector, TlsStream};
use tokio_util::sync::CancellationToken;

use super::certificate::{CertificateFiles, roots, watch};
use super::failure::{handshake, reason};
use super::provider::provider;
use super::stream::MaybeTlsStream;
use super::validity::{ReloadGuard, describe, verify_server};
use crate::edge::TcpStream;
use crate::files::Watched;

/// The port's label in metrics and log lines.
const PORT: &str = "peer";
/// The ALPN protocol between nodes.
const PROTOCOL: &[u8] = b"h2";
/// A placeholder: rustls requires a server name, but it is never checked.
const NAME: &str = "node.invalid";
/// The first byte of a TLS connection: the handshake record type.
const HANDSHAKE: u8 = 0x16;

/// The files for mutual TLS between nodes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MemberFiles {
    /// This node's certificate and key.
    pub own: CertificateFiles,
    /// The CA certificates that sign the members' certificates.
    pub ca: PathBuf,
}

/// Whether peer connections without TLS are allowed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Plaintext {
    /// TLS is required.
    Rejected,
    /// Plaintext is accepted, and is used to connect to nodes that do not support TLS.
    Allowed,
}

/// The reloadable TLS configuration for connections between nodes. Clones share it.
#[derive(Debug, Clone)]
pub struct MemberTls {
    files: MemberFiles,
    plain: Plaintext,
    pub(super) configs: Watched<Configs>,
}

pub(super) struct Configs {
    server: Arc<ServerConfig>,
    client: Arc<ClientConfig>,
    authorities: Arc<RootCertStore>,
    client_verifier: Arc<dyn ClientCertVerifier>,
    expires: SystemTime,
}

impl Configs {
    /// Verifies the peer's chain on an open connection, as a handshake at `time` would.
    pub(super) fn verify_peer(
        &self,
        stream: &TlsStream<TcpStream>,
        time: UnixTime,
    ) -> Result<(), Error> {
        let chain = stream.get_ref().1.peer_certificates().unwrap_or_default();
        let (leaf, rest) = chain.split_first().ok_or(Error::NoCertificatesPresented)?;
        match stream {
            TlsStream::Client(_) => verify_server(leaf, rest, &self.authorities, time),
            TlsStream::Server(_) => self
                .client_verifier
                .verify_client_cert(leaf, rest, time)
                .map(drop),
        }
    }
}

impl MemberTls {
    /// Loads the files for the first time. `key` is their configuration key. Blocks.
    ///
    /// # Errors
    /// A file is unreadable or invalid.
    pub fn open(key: &'static str, files: MemberFiles, plain: Plaintext) -> Result<Self, String> {
        let own = &files.own;
        let paths = vec![own.certificate.clone(), own.key.clone(), files.ca.clone()];
        let read = {
            let files = files.clone();
            let guard = ReloadGuard::default();
            move || load(&files, &guard)
        };
        let configs = Watched::open(key, paths, read)?;
        Ok(Self {
            files,
            plain,
            configs,
        })
    }

    /// Checks the files as a reload does, which is stricter than [`Self::open`]. Blocks.
    ///
    /// # Errors
    /// A file is invalid, or handshakes with the certificate would fail.
    #[doc(hidden)]
    pub fn verify(files: &MemberFiles) -> Result<(), String> {
        load(files, &ReloadGuard::strict()).map(drop)
    }

    /// Reloads changed files and reports the certificate's expiry until `stop` is cancelled.
    pub async fn watch(self, stop: CancellationToken) {
        watch(
            PORT,
            &self.files.own,
            &self.configs,
            |now| now.expires,
            stop,
        )
        .await;
    }

    /// Performs the server handshake with another node, with a timeout.
    ///
    /// # Errors
    /// The peer cannot be verified as a member. The failure is counted in a metric.
    pub async fn accept(&self, stream: TcpStream) -> io::Result<MaybeTlsStream> {
        let config = Arc::clone(&self.configs.get().server);
        handshake(PORT, async {
            let mut first = [0];
            if self.plain == Plaintext::Allowed
                && stream.peek(&mut first).await? == 1
                && first[0] != HANDSHAKE
            {
                return Ok(MaybeTlsStream::Plain(stream));
            }
            let stream = TlsAcceptor::from(config).accept(stream).await?;
            Ok(MaybeTlsStream::Tls(Box::new(stream.into())))
        })
        .await
    }

    /// Connects to another node with `dial` and performs the client handshake. Dials again without
    /// TLS if the peer does not support it and plaintext is allowed. The caller sets the timeout.
    ///
    /// # Errors
    /// The connection fails, or the peer is not a member.
    pub async fn connect<D>(&self, mut dial: impl FnMut() -> D) -> io::Result<MaybeTlsStream>
    where
        D: Future<Output = io::Result<TcpStream>>,
    {
        let config = Arc::clone(&self.configs.get().client);
        let name = ServerName::try_from(NAME).expect("NAME is a valid DNS name");
        let stream = dial().await?;
        match TlsConnector::from(config).connect(name, stream).await {
            Ok(stream) => Ok(MaybeTlsStream::Tls(Box::new(stream.into()))),
            // A plaintext peer may close the connection before its first bytes are read.
            Err(error)
                if self.plain == Plaintext::Allowed
                    && ["not_tls", "broken_off"].contains(&reason(&error)) =>
            {
                dial().await.map(MaybeTlsStream::Plain)
            }
            Err(error) => Err(error),
        }
    }
}

pub(super) fn load(files: &MemberFiles, guard: &ReloadGuard) -> Result<Configs, String> {
    let own = files.own.read()?;
    let authorities = roots(&files.ca);
    let authorities =
        authorities.map_err(|problem| format!("`{}` {problem}", files.ca.display()))?;
    let authorities = Arc::new(authorities);
    let message = |error: &dyn std::error::Error| error.to_string();
    let members =
        WebPkiClientVerifier::builder_with_provider(Arc::clone(&authorities), provider()).build();
    let client_verifier = members.map_err(|error| message(&error))?;
    // Fail now. Peers would reject this node, and that would go unnoticed until a restart.
    let (certificate, rest) = own.key.cert.split_first().ok_or("has no certificate")?;
    let now = UnixTime::now();
    let verified = client_verifier
        .verify_client_cert(certificate, rest, now)
        .and_then(|_| verify_server(certificate, rest, &authorities, now));
    let explain = |error| {
        let issuers = format!("`{}`", files.ca.display());
        let problem = describe(&error, &issuers, "serverAuth and clientAuth");
        format!("`{}` {problem}", files.own.certificate.display())
    };
    if let Err(error @ Error::InvalidCertificate(CertificateError::UnknownIssuer)) = verified {
        return Err(explain(error));
    }
    guard.check(verified.map_err(explain))?;
    let resolver = Arc::new(SingleCertAndKey::from(own.key));

    let mut server = ServerConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&TLS13])
        .map_err(|error| message(&error))?
        .with_client_cert_verifier(Arc::clone(&client_verifier))
        .with_cert_resolver(Arc::clone(&resolver) as _);
    server.alpn_protocols = vec![PROTOCOL.to_vec()];
    // Disable resumption, because a resumed session presents no certificate.
    server.session_storage = Arc::new(NoServerSessionStorage {});
    server.send_tls13_tickets = 0;

    let members = Arc::new(MemberVerifier {
        authorities: Arc::clone(&authorities),
        algorithms: provider().signature_verification_algorithms,
    });
    let mut client = ClientConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&TLS13])
        .map_err(|error| message(&error))?
        .dangerous()
        .with_custom_certificate_verifier(members)
        .with_client_cert_resolver(resolver as Arc<dyn ResolvesClientCert>);
    client.alpn_protocols = vec![PROTOCOL.to_vec()];
    client.enable_sni = false;
    client.resumption = Resumption::disabled();
    Ok(Configs {
        server: Arc::new(server),
        client: Arc::new(client),
        authorities,
        client_verifier,
        expires: own.expires,
    })
}

/// A verifier that accepts any certificate signed by the cluster's CAs, regardless of its names.
#[derive(Debug)]
struct MemberVerifier {
    authorities: Arc<RootCertStore>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ServerCertVerifier for MemberVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        verify_server(end_entity, intermediates, &self.authorities, now)?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, certificate, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

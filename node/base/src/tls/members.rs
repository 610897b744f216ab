//! TLS of the nodes among themselves: both ends show a certificate, and one that the cluster's CA
//! has signed is a member's. Names say nothing: pods change their addresses.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::SystemTime;

use rustls::client::Resumption;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{ResolvesClientCert, verify_server_cert_signed_by_trust_anchor};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::{NoServerSessionStorage, ParsedCertificate, WebPkiClientVerifier};
use rustls::sign::SingleCertAndKey;
use rustls::version::TLS13;
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, Error, RootCertStore, ServerConfig,
    SignatureScheme,
};
use tokio::net::TcpStream;
use tokio_rustls::{TlsAcceptor, TlsConnector};
use tokio_util::sync::CancellationToken;

use super::certificate::{CertificateFiles, provider, roots, watch};
use super::failure::{handshake, reason};
use super::link::Link;
use crate::files::Watched;

/// Its label in metrics and the log.
const PORT: &str = "peer";
/// What nodes speak with each other.
const PROTOCOL: &[u8] = b"h2";
/// TLS wants a name of the other end; nobody looks at it.
const NAME: &str = "node.invalid";
/// The first byte of a connection with TLS: a handshake's record.
const HANDSHAKE: u8 = 0x16;

/// What makes a node a member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MemberFiles {
    /// This node's certificate, and its key.
    pub own: CertificateFiles,
    /// The authorities that sign members' certificates.
    pub ca: PathBuf,
}

/// What becomes of connections without TLS.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Plain {
    /// There are none.
    Refused,
    /// Taken; and made to a node that speaks no TLS.
    Taken,
}

/// How this node connects to others, and they to it. Clones share it.
#[derive(Debug, Clone)]
pub struct MemberTls {
    files: MemberFiles,
    plain: Plain,
    ends: Watched<Ends>,
}

struct Ends {
    server: Arc<ServerConfig>,
    client: Arc<ClientConfig>,
    expires: SystemTime,
}

impl MemberTls {
    /// Reads the files for the first time. Blocks. `key` names them in the configuration.
    ///
    /// # Errors
    /// What is wrong with them.
    pub fn open(key: &'static str, files: MemberFiles, plain: Plain) -> Result<Self, String> {
        let own = &files.own;
        let paths = vec![own.certificate.clone(), own.key.clone(), files.ca.clone()];
        let read = {
            let files = files.clone();
            move || ends(&files)
        };
        let ends = Watched::open(key, paths, read)?;
        Ok(Self { files, plain, ends })
    }

    /// Takes changed files into use, and tells of the certificate's end, until told to stop.
    pub async fn watch(self, stop: CancellationToken) {
        watch(PORT, &self.files.own, &self.ends, |now| now.expires, stop).await;
    }

    /// Takes a connection of another node. Bounded in time.
    ///
    /// # Errors
    /// When the other end is no member, or cannot be told to be one; it is counted.
    pub async fn accept(&self, stream: TcpStream) -> io::Result<Link> {
        let config = Arc::clone(&self.ends.get().server);
        handshake(PORT, async {
            let mut first = [0];
            if self.plain == Plain::Taken
                && stream.peek(&mut first).await? == 1
                && first[0] != HANDSHAKE
            {
                return Ok(Link::Plain(stream));
            }
            let stream = TlsAcceptor::from(config).accept(stream).await?;
            Ok(Link::Secured(Box::new(stream.into())))
        })
        .await
    }

    /// Secures a connection to another node. `dial` makes one; it is asked again when the other end
    /// speaks no TLS and may do so. The caller bounds the time.
    ///
    /// # Errors
    /// When the other end is no member.
    pub async fn connect<D>(&self, mut dial: impl FnMut() -> D) -> io::Result<Link>
    where
        D: Future<Output = io::Result<TcpStream>>,
    {
        let config = Arc::clone(&self.ends.get().client);
        let name = ServerName::try_from(NAME).expect("it is a name");
        let stream = dial().await?;
        match TlsConnector::from(config).connect(name, stream).await {
            Ok(stream) => Ok(Link::Secured(Box::new(stream.into()))),
            // It may end the connection before its own first bytes are read.
            Err(error)
                if self.plain == Plain::Taken
                    && ["not_tls", "broken_off"].contains(&reason(&error)) =>
            {
                dial().await.map(Link::Plain)
            }
            Err(error) => Err(error),
        }
    }
}

fn ends(files: &MemberFiles) -> Result<Ends, String> {
    let own = files.own.read()?;
    let authorities = roots(&files.ca);
    let authorities = authorities.map_err(|wrong| format!("`{}` {wrong}", files.ca.display()))?;
    let authorities = Arc::new(authorities);
    let words = |error: &dyn std::error::Error| error.to_string();
    let members =
        WebPkiClientVerifier::builder_with_provider(Arc::clone(&authorities), provider()).build();
    let members = members.map_err(|error| words(&error))?;
    // The others would not know this node any more, and nobody would notice before the next start.
    let (certificate, rest) = own.key.cert.split_first().ok_or("has no certificate")?;
    let verified = members.verify_client_cert(certificate, rest, UnixTime::now());
    if let Err(Error::InvalidCertificate(CertificateError::UnknownIssuer)) = verified {
        let authorities = files.ca.display();
        return Err(format!(
            "has a certificate of none of the authorities in `{authorities}`"
        ));
    }
    let shown = Arc::new(SingleCertAndKey::from(own.key));

    let mut server = ServerConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&TLS13])
        .map_err(|error| words(&error))?
        .with_client_cert_verifier(members)
        .with_cert_resolver(Arc::clone(&shown) as _);
    server.alpn_protocols = vec![PROTOCOL.to_vec()];
    // Who resumes shows no certificate.
    server.session_storage = Arc::new(NoServerSessionStorage {});
    server.send_tls13_tickets = 0;

    let members = Arc::new(Members {
        authorities,
        algorithms: provider().signature_verification_algorithms,
    });
    let mut client = ClientConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&TLS13])
        .map_err(|error| words(&error))?
        .dangerous()
        .with_custom_certificate_verifier(members)
        .with_client_cert_resolver(shown as Arc<dyn ResolvesClientCert>);
    client.alpn_protocols = vec![PROTOCOL.to_vec()];
    client.enable_sni = false;
    client.resumption = Resumption::disabled();
    Ok(Ends {
        server: Arc::new(server),
        client: Arc::new(client),
        expires: own.expires,
    })
}

/// Takes every certificate that the authorities have signed, whatever its names are.
#[derive(Debug)]
struct Members {
    authorities: Arc<RootCertStore>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ServerCertVerifier for Members {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let certificate = ParsedCertificate::try_from(end_entity)?;
        let algorithms = self.algorithms.all;
        verify_server_cert_signed_by_trust_anchor(
            &certificate,
            &self.authorities,
            intermediates,
            now,
            algorithms,
        )?;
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

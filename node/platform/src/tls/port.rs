//! Server TLS without client authentication, for the client and API ports.

use std::io;
use std::sync::Arc;
use std::time::SystemTime;

use rustls::ServerConfig;
use rustls::crypto::ring::Ticketer;
use rustls::server::ResolvesServerCert;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;
use tokio_util::sync::CancellationToken;

use super::certificate::{CertificateFiles, watch};
use super::derived::DerivedAuthorities;
use super::failure::handshake;
use super::provider::provider;
use super::validity::{ReloadGuard, describe, verify_without_roots};
use crate::files::Watched;

/// ALPN protocols of the client port. WebSocket upgrades need HTTP/1.1, and a browser would use
/// HTTP/2 for them if it were offered.
pub const CLIENT_PROTOCOLS: &[&str] = &["http/1.1"];
/// ALPN protocols of the API port. gRPC needs HTTP/2.
pub const API_PROTOCOLS: &[&str] = &["h2", "http/1.1"];

/// The TLS configuration of a port. Clones share it.
#[derive(Debug, Clone)]
pub struct TlsPort {
    /// The port's label in metrics and log lines.
    name: &'static str,
    source: Source,
}

#[derive(Debug, Clone)]
enum Source {
    /// The operator's certificate, which is reloaded.
    Files(CertificateFiles, Watched<PortConfig>),
    /// A certificate that the node has issued to itself.
    Derived(Arc<ServerConfig>),
}

pub(super) struct PortConfig {
    config: Arc<ServerConfig>,
    expires: SystemTime,
}

impl TlsPort {
    /// Loads the certificate for the first time. `key` is its configuration key. Blocks.
    ///
    /// # Errors
    /// A file is unreadable or invalid.
    pub fn open(
        name: &'static str,
        key: &'static str,
        files: CertificateFiles,
        protocols: &'static [&'static str],
    ) -> Result<Self, String> {
        let paths = vec![files.certificate.clone(), files.key.clone()];
        let read = {
            let files = files.clone();
            let guard = ReloadGuard::default();
            move || load(&files, protocols, &guard)
        };
        let source = Source::Files(files, Watched::open(key, paths, read)?);
        Ok(Self { name, source })
    }

    /// Issues the port's certificate under the first of a cluster's CAs. `hosts` are the IP
    /// addresses and DNS names of the node.
    ///
    /// # Errors
    /// A host cannot be written into a certificate.
    pub fn derived(
        name: &'static str,
        authorities: &DerivedAuthorities,
        hosts: &[String],
        protocols: &[&str],
    ) -> Result<Self, String> {
        let certificate = Arc::new(authorities.issue(hosts)?);
        let source = Source::Derived(server_config(certificate, protocols)?);
        Ok(Self { name, source })
    }

    /// Checks the files as a reload does, which is stricter than [`Self::open`]. Blocks.
    ///
    /// # Errors
    /// A file is invalid, or handshakes with the certificate would fail.
    pub fn verify(files: &CertificateFiles) -> Result<(), String> {
        load(files, &[], &ReloadGuard::strict()).map(drop)
    }

    /// Reloads changed files and reports the certificate's expiry until `stop` is cancelled.
    pub async fn watch(self, stop: CancellationToken) {
        if let Source::Files(files, current) = &self.source {
            watch(self.name, files, current, |now| now.expires, stop).await;
        }
    }

    /// Performs the server handshake with the current certificate, with a timeout.
    ///
    /// # Errors
    /// The handshake fails. The failure is counted in a metric.
    pub async fn accept<S>(&self, stream: S) -> io::Result<TlsStream<S>>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let config = match &self.source {
            Source::Files(_, current) => Arc::clone(&current.get().config),
            Source::Derived(config) => Arc::clone(config),
        };
        handshake(self.name, TlsAcceptor::from(config).accept(stream)).await
    }
}

pub(super) fn load(
    files: &CertificateFiles,
    protocols: &[&str],
    guard: &ReloadGuard,
) -> Result<PortConfig, String> {
    let certificate = files.read()?;
    guard.check(
        verify_without_roots(&certificate.key.cert).map_err(|error| {
            let problem = describe(&error);
            format!("`{}` {problem}", files.certificate.display())
        }),
    )?;
    Ok(PortConfig {
        config: server_config(certificate.key, protocols)?,
        expires: certificate.expires,
    })
}

fn server_config(key: Arc<CertifiedKey>, protocols: &[&str]) -> Result<Arc<ServerConfig>, String> {
    let resolver: Arc<dyn ResolvesServerCert> = Arc::new(SingleCertAndKey::from(key));
    let mut config = ServerConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .map_err(|error| error.to_string())?
        .with_no_client_auth()
        .with_cert_resolver(resolver);
    config.alpn_protocols = protocols
        .iter()
        .map(|name| name.as_bytes().to_vec())
        .collect();
    // Clients resume with session tickets, which need no server memory. The ticket keys are
    // replaced whenever the certificate is reloaded.
    config.ticketer = Ticketer::new().map_err(|error| error.to_string())?;
    config.send_tls13_tickets = 1;
    Ok(Arc::new(config))
}

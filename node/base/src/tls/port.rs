//! A port that anybody may connect to, with a certificate that may change.

use std::io;
use std::sync::Arc;
use std::time::SystemTime;

use rustls::ServerConfig;
use rustls::crypto::ring::Ticketer;
use rustls::server::ResolvesServerCert;
use rustls::sign::SingleCertAndKey;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;
use tokio_util::sync::CancellationToken;

use super::certificate::{CertificateFiles, provider, watch};
use super::failure::handshake;
use crate::files::Watched;

/// What the client port speaks: a WebSocket begins in HTTP/1.1, and a browser that finds HTTP/2
/// would begin it there.
pub const CLIENT_PROTOCOLS: &[&str] = &["http/1.1"];
/// What the API port speaks: gRPC needs HTTP/2.
pub const API_PROTOCOLS: &[&str] = &["h2", "http/1.1"];

/// The TLS of a port. Clones share it.
#[derive(Debug, Clone)]
pub struct TlsPort {
    /// Its label in metrics and the log.
    name: &'static str,
    files: CertificateFiles,
    served: Watched<Served>,
}

struct Served {
    config: Arc<ServerConfig>,
    expires: SystemTime,
}

impl TlsPort {
    /// Reads the certificate for the first time. Blocks. `key` names it in the configuration.
    ///
    /// # Errors
    /// What is wrong with it.
    pub fn open(
        name: &'static str,
        key: &'static str,
        files: CertificateFiles,
        protocols: &'static [&'static str],
    ) -> Result<Self, String> {
        let paths = vec![files.certificate.clone(), files.key.clone()];
        let read = {
            let files = files.clone();
            move || served(&files, protocols)
        };
        let served = Watched::open(key, paths, read)?;
        Ok(Self {
            name,
            files,
            served,
        })
    }

    /// Takes changed files into use, and tells of the certificate's end, until told to stop.
    pub async fn watch(self, stop: CancellationToken) {
        watch(
            self.name,
            &self.files,
            &self.served,
            |now| now.expires,
            stop,
        )
        .await;
    }

    /// Secures a connection that has just come, with the certificate of now. Bounded in time.
    ///
    /// # Errors
    /// When the other end does not speak TLS, or not ours; it is counted.
    pub async fn accept<S>(&self, stream: S) -> io::Result<TlsStream<S>>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let config = Arc::clone(&self.served.get().config);
        handshake(self.name, TlsAcceptor::from(config).accept(stream)).await
    }
}

fn served(files: &CertificateFiles, protocols: &[&str]) -> Result<Served, String> {
    let certificate = files.read()?;
    let shown: Arc<dyn ResolvesServerCert> = Arc::new(SingleCertAndKey::from(certificate.key));
    let mut config = ServerConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .map_err(|error| error.to_string())?
        .with_no_client_auth()
        .with_cert_resolver(shown);
    config.alpn_protocols = protocols
        .iter()
        .map(|name| name.as_bytes().to_vec())
        .collect();
    // Clients that return resume by what they keep themselves, not by memory of ours. The keys of
    // that are new with each certificate.
    config.ticketer = Ticketer::new().map_err(|error| error.to_string())?;
    config.send_tls13_tickets = 1;
    Ok(Served {
        config: Arc::new(config),
        expires: certificate.expires,
    })
}

//! Generates certificates for tests.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair, date_time_ymd};
use rustls::pki_types::ServerName;
use tokio_rustls::TlsConnector;

use super::members::key_pairs;
use super::{CertificateFiles, ClusterSecret, MaybeTlsStream, MemberStream, Trust};
use crate::edge::TcpStream;

/// A certificate authority.
pub struct Authority {
    issuer: Issuer<'static, KeyPair>,
    /// The CA's own certificate.
    pub pem: String,
}

/// A certificate for `localhost` and its key.
pub struct Issued {
    /// The certificate in DER form.
    pub der: Vec<u8>,
    pub(crate) pem: String,
    pub(crate) key: String,
}

impl Authority {
    pub fn new() -> Self {
        let mut params = CertificateParams::new(Vec::new()).unwrap();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let key = KeyPair::generate().unwrap();
        let pem = params.self_signed(&key).unwrap().pem();
        Self {
            issuer: Issuer::new(params, key),
            pem,
        }
    }

    pub fn issue(&self) -> Issued {
        self.issue_until(date_time_ymd(2049, 1, 1))
    }

    pub(crate) fn issue_until(&self, until: time::OffsetDateTime) -> Issued {
        self.issue_with(|params| params.not_after = until)
    }

    pub(crate) fn issue_with(&self, change: impl FnOnce(&mut CertificateParams)) -> Issued {
        let mut params = CertificateParams::new(vec!["localhost".to_owned()]).unwrap();
        change(&mut params);
        let key = KeyPair::generate().unwrap();
        let certificate = params.signed_by(&key, &self.issuer).unwrap();
        Issued {
            der: certificate.der().to_vec(),
            pem: certificate.pem(),
            key: key.serialize_pem(),
        }
    }
}

impl Issued {
    /// Writes the certificate and key to a directory, replacing existing files.
    pub fn write(&self, directory: &Path) -> CertificateFiles {
        let files = CertificateFiles {
            certificate: directory.join("tls.crt"),
            key: directory.join("tls.key"),
        };
        std::fs::write(&files.certificate, &self.pem).unwrap();
        std::fs::write(&files.key, &self.key).unwrap();
        files
    }
}

/// The files of a port with TLS.
pub struct PortFiles {
    /// The port's certificate and key.
    pub own: CertificateFiles,
    /// The certificate of the CA.
    pub ca: PathBuf,
}

/// Writes a new certificate, its key and its CA to a directory.
pub fn port_files(directory: &Path, authority: &Authority) -> PortFiles {
    let ca = directory.join("ca.crt");
    std::fs::write(&ca, &authority.pem).unwrap();
    PortFiles {
        own: authority.issue().write(directory),
        ca,
    }
}

/// The position in `secrets` of the one that the other end of a connection has proved.
pub fn proved_secret(stream: &MemberStream, secrets: &ClusterSecret) -> Option<usize> {
    let MaybeTlsStream::Tls(stream) = &stream.0 else {
        return None;
    };
    let shown = stream.get_ref().1.peer_certificates()?;
    let pairs = key_pairs(secrets).unwrap();
    pairs.iter().position(|pair| pair.cert == shown)
}

impl Trust {
    /// Performs the client handshake on a connection to `address` (`HOST:PORT`).
    pub async fn secure(&self, address: &str, stream: TcpStream) -> io::Result<MaybeTlsStream> {
        let (host, _) = address.rsplit_once(':').unwrap();
        let name = ServerName::try_from(host.to_owned()).unwrap();
        let connector = TlsConnector::from(Arc::clone(&self.0));
        let stream = connector.connect(name, stream).await?;
        Ok(MaybeTlsStream::Tls(Box::new(stream.into())))
    }
}

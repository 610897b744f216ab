//! TLS settings of the three ports. The files are only validated here. They are read again when the
//! node starts and whenever they change.

use std::path::{Path, PathBuf};

pub use roomcast_platform::tls::{CertificateFiles, ClusterSecret};
use roomcast_platform::tls::{SECRET_FORM, chain, pair, private_key, roots};

use super::NodeConfig;
use super::error::{ConfigError, ConfigErrors, Invalid};
use super::reader::Reader;
use super::role::Role;

const CERTIFICATE_FORM: &str =
    "a PEM file with the certificate, followed by any intermediate certificates";
const KEY_FORM: &str = "a PEM file with the certificate's unencrypted private key";
const OUTGOING_CA_FORM: &str = "a PEM file with CA certificates";

/// TLS settings of this node's ports. A client or API port without a certificate uses plaintext.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct TlsSection {
    /// The client port's certificate.
    pub(crate) client_port: Option<CertificateFiles>,
    /// The API port's certificate.
    pub(crate) api_port: Option<CertificateFiles>,
    /// The secret from which the keys of the peer port are derived.
    pub(crate) secret: Option<ClusterSecret>,
    /// Additional CAs for identity providers, webhooks and the trace collector.
    pub(crate) outgoing_ca_file: Option<PathBuf>,
}

impl TlsSection {
    pub(crate) fn read(reader: &mut Reader) -> Self {
        let client_port = certificate(reader, ["client-tls-cert-file", "client-tls-key-file"]);
        let api_port = certificate(reader, ["api-tls-cert-file", "api-tls-key-file"]);
        let secret = reader.optional("secret", |text| {
            let invalid = |problem| (problem, SECRET_FORM.to_owned());
            text.parse::<ClusterSecret>().map_err(invalid)
        });
        let outgoing = file(reader, "outgoing-ca-file", OUTGOING_CA_FORM, roots);
        Self {
            client_port,
            api_port,
            secret,
            outgoing_ca_file: outgoing.map(|(path, _)| path),
        }
    }
}

impl NodeConfig {
    /// Requires a secret, unless this is a single node. It is not part of [`Self::check`], because
    /// an application can set the secret and the other nodes afterwards.
    pub(crate) fn require_secret(&self) -> Result<(), ConfigErrors> {
        let is_alone = self.role != Role::Gateway && self.identity.is_alone();
        if is_alone || self.tls.secret.is_some() {
            return Ok(());
        }
        Err(ConfigErrors(vec![ConfigError {
            key: "secret".to_owned(),
            origin: None,
            wrong: "is missing, and the cluster has other nodes".to_owned(),
            right: SECRET_FORM.to_owned(),
        }]))
    }
}

/// Reads a certificate and its private key from the files that the two flags name.
fn certificate(
    reader: &mut Reader,
    [certificate, key]: [&'static str; 2],
) -> Option<CertificateFiles> {
    let chain = file(reader, certificate, CERTIFICATE_FORM, chain);
    let secret = file(reader, key, KEY_FORM, private_key);
    match (chain, secret) {
        (Some((certificate_path, chain)), Some((key_path, secret))) => {
            if let Err(problem) = pair(chain, secret) {
                let expected = "a certificate and its matching private key";
                reject(reader, certificate, &[key], (problem, expected));
            }
            Some(CertificateFiles {
                certificate: certificate_path,
                key: key_path,
            })
        }
        (Some(_), None) => {
            reject(
                reader,
                certificate,
                &[key],
                (format!("requires {key}"), KEY_FORM),
            );
            None
        }
        (None, Some(_)) => {
            let problem = format!("requires {certificate}");
            reject(reader, key, &[certificate], (problem, CERTIFICATE_FORM));
            None
        }
        (None, None) => None,
    }
}

/// Reads the file that `flag` names, and returns its path and parsed contents.
fn file<T>(
    reader: &mut Reader,
    flag: &'static str,
    form: &str,
    read: impl Fn(&Path) -> Result<T, String>,
) -> Option<(PathBuf, T)> {
    reader.optional(flag, |text| {
        let path = PathBuf::from(text);
        match read(&path) {
            Ok(value) => Ok((path, value)),
            Err(problem) => Err((format!("`{text}` {problem}"), form.to_owned())),
        }
    })
}

fn reject(
    reader: &mut Reader,
    flag: &'static str,
    others: &[&'static str],
    (problem, expected): (String, &str),
) {
    let problem: Invalid = (problem, expected.to_owned());
    reader.reject_conflict(flag, others, problem);
}

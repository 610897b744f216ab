//! TLS settings of the three ports. The files are only validated here. They are read again when the
//! node starts and whenever they change.

use std::path::PathBuf;

use roomcast_platform::tls::{
    CertificateFiles, ClusterSecret, SECRET_FORM, chain, pair, private_key, roots,
};

use super::ServeConfig;
use super::error::{ConfigError, ConfigErrors, Invalid};
use super::keys::TlsKeys;
use super::reader::Reader;
use super::role::Role;
use super::syntax::{Syntax, file};

const CERTIFICATE_FORM: &str =
    "a PEM file with the certificate, followed by any intermediate certificates";
const KEY_FORM: &str = "a PEM file with the certificate's unencrypted private key";

/// TLS settings of this node's ports.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct TlsSection {
    /// The client port's certificate.
    pub(crate) client_port: Option<CertificateFiles>,
    /// The API port's certificate.
    pub(crate) api_port: Option<CertificateFiles>,
    /// Whether a port without a certificate gets one from the secret. Otherwise it uses plaintext.
    pub(crate) is_derived: bool,
    /// The secret from which the keys of the peer port are derived.
    pub(crate) secret: Option<ClusterSecret>,
    /// Additional CAs for identity providers, webhooks and the trace collector.
    pub(crate) outgoing_ca_file: Option<PathBuf>,
}

impl TlsSection {
    pub(super) fn read(reader: &mut Reader) -> Self {
        let keys = TlsKeys::read(reader);
        let client = ["client-tls-cert-file", "client-tls-key-file"];
        let api = ["api-tls-cert-file", "api-tls-key-file"];
        Self {
            client_port: certificate(reader, client, (keys.client_certificate, keys.client_key)),
            api_port: certificate(reader, api, (keys.api_certificate, keys.api_key)),
            is_derived: keys.is_derived,
            secret: keys.secret,
            outgoing_ca_file: keys.outgoing_ca_file,
        }
    }

    pub(crate) fn has_client_tls(&self) -> bool {
        self.is_derived || self.client_port.is_some()
    }

    pub(crate) fn has_api_tls(&self) -> bool {
        self.is_derived || self.api_port.is_some()
    }
}

impl ServeConfig {
    /// Requires a secret, unless this is a single node without `derived-tls`. It is not part of
    /// [`Self::check`], because an application can set the secret and the other nodes afterwards.
    pub(crate) fn require_secret(&self) -> Result<(), ConfigErrors> {
        let is_alone = self.role != Role::Gateway && self.identity.is_alone();
        let reason = match self.tls.secret {
            None if !is_alone => "the cluster has other nodes",
            None if self.tls.is_derived => "derived_tls needs it for the certificates",
            _ => return Ok(()),
        };
        Err(ConfigErrors(vec![ConfigError {
            key: "secret".to_owned(),
            origin: None,
            wrong: format!("is missing, and {reason}"),
            right: SECRET_FORM.to_owned(),
        }]))
    }
}

pub(super) fn secret(text: &str) -> Result<ClusterSecret, Invalid> {
    let invalid = |problem| (problem, SECRET_FORM.to_owned());
    text.parse().map_err(invalid)
}

pub(super) fn certificate_file() -> Syntax<PathBuf> {
    file(CERTIFICATE_FORM, chain)
}

pub(super) fn key_file() -> Syntax<PathBuf> {
    file(KEY_FORM, private_key)
}

pub(super) fn ca_file() -> Syntax<PathBuf> {
    file("a PEM file with CA certificates", roots)
}

/// Checks that a port has a certificate and its matching key, or neither.
fn certificate(
    reader: &mut Reader,
    [certificate_flag, key_flag]: [&'static str; 2],
    paths: (Option<PathBuf>, Option<PathBuf>),
) -> Option<CertificateFiles> {
    let (flag, other, problem, expected) = match paths {
        (None, None) => return None,
        (Some(_), None) => (certificate_flag, key_flag, None, KEY_FORM),
        (None, Some(_)) => (key_flag, certificate_flag, None, CERTIFICATE_FORM),
        (Some(certificate), Some(key)) => {
            let paired = chain(&certificate).and_then(|chain| pair(chain, private_key(&key)?));
            let Err(problem) = paired else {
                return Some(CertificateFiles { certificate, key });
            };
            let expected = "a certificate and its matching private key";
            (certificate_flag, key_flag, Some(problem), expected)
        }
    };
    let problem = problem.unwrap_or_else(|| format!("requires {other}"));
    reader.reject_conflict(flag, &[other], (problem, expected.to_owned()));
    None
}

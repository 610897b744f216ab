//! TLS settings of the three ports. The files are only validated here. They are read again when the
//! node starts and whenever they change.

use std::path::{Path, PathBuf};

pub use roomcast_platform::tls::{CertificateFiles, MemberFiles};
use roomcast_platform::tls::{chain, pair, private_key, roots};

use super::error::Invalid;
use super::reader::Reader;

const CERTIFICATE_FORM: &str =
    "a PEM file with the certificate, followed by any intermediate certificates";
const KEY_FORM: &str = "a PEM file with the certificate's unencrypted private key";
const CA_FORM: &str = "a PEM file with the certificate of the CA that signs node certificates";
const OUTGOING_CA_FORM: &str = "a PEM file with CA certificates";
/// The keys for mutual TLS between nodes.
const MEMBER: [&str; 3] = [
    "peer-tls-cert-file",
    "peer-tls-key-file",
    "peer-tls-ca-file",
];

/// TLS settings of this node's ports. A port without a certificate uses plaintext.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct TlsSection {
    /// The client port's certificate.
    pub(crate) client_port: Option<CertificateFiles>,
    /// The API port's certificate.
    pub(crate) api_port: Option<CertificateFiles>,
    /// The certificate and CA for mutual TLS between nodes.
    pub(crate) members: Option<MemberFiles>,
    /// Whether nodes without TLS are accepted too.
    pub(crate) members_may_be_plain: bool,
    /// Additional CAs for identity providers, webhooks and the trace collector.
    pub(crate) outgoing_ca_file: Option<PathBuf>,
}

impl TlsSection {
    pub(crate) fn read(reader: &mut Reader) -> Self {
        let client_port = certificate(reader, ["client-tls-cert-file", "client-tls-key-file"]);
        let api_port = certificate(reader, ["api-tls-cert-file", "api-tls-key-file"]);
        let [certificate_flag, key_flag, ca_flag] = MEMBER;
        let own = certificate(reader, [certificate_flag, key_flag]);
        let ca = file(reader, ca_flag, CA_FORM, roots).map(|(path, _)| path);
        if own.is_some() && ca.is_none() {
            let problem = format!("requires {ca_flag}");
            reject(reader, certificate_flag, &[ca_flag], (problem, CA_FORM));
        }
        if ca.is_some() && own.is_none() {
            let problem = format!("requires {certificate_flag} and {key_flag}");
            let others = [certificate_flag, key_flag];
            reject(reader, ca_flag, &others, (problem, CERTIFICATE_FORM));
        }
        let rule = reader.value("peer-tls", |text| match text {
            "required" => Ok(false),
            "optional" => Ok(true),
            _ => Err((
                format!("`{text}` is not a valid value"),
                "required or optional".to_owned(),
            )),
        });
        let members = own.zip(ca).map(|(own, ca)| MemberFiles { own, ca });
        if members.is_none() && reader.explicit_text("peer-tls").is_some() {
            let problem = "is set, but no peer certificates are configured".to_owned();
            let expected = "peer-tls-cert-file, peer-tls-key-file and peer-tls-ca-file as well";
            reject(reader, "peer-tls", &MEMBER, (problem, expected));
        }
        let outgoing = file(reader, "outgoing-ca-file", OUTGOING_CA_FORM, roots);
        Self {
            client_port,
            api_port,
            members,
            members_may_be_plain: rule,
            outgoing_ca_file: outgoing.map(|(path, _)| path),
        }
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

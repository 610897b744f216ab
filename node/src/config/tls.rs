//! Which certificates the ports have, as typed values. What is read here is only looked at: the
//! files are read again when the node starts, and whenever they change.

use std::path::{Path, PathBuf};

use super::reader::{Reader, Wrong};
pub use roomcast_base::tls::{CertificateFiles, MemberFiles};
use roomcast_base::tls::{chain, pair, private_key, roots};

const CERTIFICATE_FORM: &str = "a PEM file: the certificate, then those between it and its CA";
const KEY_FORM: &str = "a PEM file with the certificate's private key, not encrypted";
const CA_FORM: &str = "a PEM file with the certificate of the CA that signs the nodes'";
/// The keys of what makes a node a member.
const MEMBER: [&str; 3] = [
    "peer-tls-cert-file",
    "peer-tls-key-file",
    "peer-tls-ca-file",
];

/// TLS of this node's ports; a port without it is plain.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TlsConfig {
    /// Of the client port.
    pub client_port: Option<CertificateFiles>,
    /// Of the API port.
    pub api_port: Option<CertificateFiles>,
    /// Between the nodes.
    pub members: Option<MemberFiles>,
    /// Whether nodes without TLS are members, too.
    pub members_may_be_plain: bool,
}

impl TlsConfig {
    pub(crate) fn read(reader: &mut Reader) -> Self {
        let client_port = certificate(reader, ["client-tls-cert-file", "client-tls-key-file"]);
        let api_port = certificate(reader, ["api-tls-cert-file", "api-tls-key-file"]);
        let [certificate_flag, key_flag, ca_flag] = MEMBER;
        let own = certificate(reader, [certificate_flag, key_flag]);
        let ca = file(reader, ca_flag, CA_FORM, roots).map(|(path, _)| path);
        if own.is_some() && ca.is_none() {
            let wrong = format!("needs {ca_flag}");
            refuse(reader, certificate_flag, &[ca_flag], (wrong, CA_FORM));
        }
        if ca.is_some() && own.is_none() {
            let wrong = format!("needs {certificate_flag} and {key_flag}");
            let others = [certificate_flag, key_flag];
            refuse(reader, ca_flag, &others, (wrong, CERTIFICATE_FORM));
        }
        let rule = reader.value("peer-tls", |text| match text {
            "required" => Ok(false),
            "optional" => Ok(true),
            _ => Err((
                format!("`{text}` is no rule"),
                "required or optional".to_owned(),
            )),
        });
        let members = own.zip(ca).map(|(own, ca)| MemberFiles { own, ca });
        if members.is_none() && reader.given_text("peer-tls").is_some() {
            let wrong = "is without certificates".to_owned();
            let right = "peer-tls-cert-file, peer-tls-key-file and peer-tls-ca-file beside it";
            refuse(reader, "peer-tls", &MEMBER, (wrong, right));
        }
        Self {
            client_port,
            api_port,
            members,
            members_may_be_plain: rule,
        }
    }
}

/// A certificate with its key, by the keys that name their files.
fn certificate(
    reader: &mut Reader,
    [certificate, key]: [&'static str; 2],
) -> Option<CertificateFiles> {
    let chain = file(reader, certificate, CERTIFICATE_FORM, chain);
    let secret = file(reader, key, KEY_FORM, private_key);
    match (chain, secret) {
        (Some((certificate_path, chain)), Some((key_path, secret))) => {
            if let Err(wrong) = pair(chain, secret) {
                let right = "a certificate, and the private key that it was made for";
                refuse(reader, certificate, &[key], (wrong, right));
            }
            Some(CertificateFiles {
                certificate: certificate_path,
                key: key_path,
            })
        }
        (Some(_), None) => {
            refuse(
                reader,
                certificate,
                &[key],
                (format!("needs {key}"), KEY_FORM),
            );
            None
        }
        (None, Some(_)) => {
            let wrong = format!("needs {certificate}");
            refuse(reader, key, &[certificate], (wrong, CERTIFICATE_FORM));
            None
        }
        (None, None) => None,
    }
}

/// A file that can be used, and what is in it.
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
            Err(wrong) => Err((format!("`{text}` {wrong}"), form.to_owned())),
        }
    })
}

fn refuse(
    reader: &mut Reader,
    flag: &'static str,
    others: &[&'static str],
    (wrong, right): (String, &str),
) {
    let wrong: Wrong = (wrong, right.to_owned());
    reader.refuse_beside(flag, others, wrong);
}

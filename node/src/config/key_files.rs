//! Finds the ignored parts of files with certificates, and private keys that all users
//! can read. Bundles have such parts on purpose, and a container has only one user.
//!
//! The configuration holds only the paths of these files, so each search reads them. It skips an
//! invalid file, because the code that loads that file reports an error.

use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use roomcast_platform::files::{pem, read_limited};

use super::ServeConfig;
use super::warnings::Warning;

/// The labels of PEM blocks that hold certificates in a form that the node does not read.
const IGNORED_LABELS: [&str; 3] = ["TRUSTED CERTIFICATE", "X509 CERTIFICATE", "PKCS7"];

/// Returns the warnings about the file that a flag names, or `None` if the file is invalid.
type FindMistakes = fn(&'static str, &Path) -> Option<Vec<Warning>>;

/// The files with keys and certificates that a configuration names.
#[derive(Clone)]
pub(crate) struct KeyFiles(Vec<(&'static str, PathBuf, FindMistakes)>);

impl KeyFiles {
    pub(crate) fn of(ServeConfig { tls, .. }: &ServeConfig) -> Self {
        let mut all = Vec::new();
        let mut add = |flag, path: Option<&PathBuf>, find: FindMistakes| {
            all.extend(path.map(|path| (flag, path.clone(), find)));
        };
        let client = tls.client_port.as_ref();
        let api = tls.api_port.as_ref();
        for (certificate_flag, key_flag, files) in [
            ("client-tls-cert-file", "client-tls-key-file", client),
            ("api-tls-cert-file", "api-tls-key-file", api),
        ] {
            let certificate = files.map(|files| &files.certificate);
            add(certificate_flag, certificate, in_certificates);
            add(key_flag, files.map(|files| &files.key), in_private_key);
        }
        let outgoing_ca = tls.outgoing_ca_file.as_ref();
        add("outgoing-ca-file", outgoing_ca, in_certificates);
        Self(all)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Reads the files. No warning quotes a file or stops a node. Blocks.
    pub(crate) fn warnings(&self) -> Vec<Warning> {
        let files = self.0.iter();
        let found = files.filter_map(|(flag, path, find)| find(flag, path));
        found.flatten().collect()
    }
}

fn in_certificates(flag: &'static str, path: &Path) -> Option<Vec<Warning>> {
    let mut blocks = pem::blocks(&read_limited(path).ok()?).ok()?;
    blocks.retain(|block| IGNORED_LABELS.contains(&block.label.as_str()));
    let warning = |pem::Block { label, line, .. }| {
        let problem = format!("has the block {label} in line {line}, which is ignored");
        Warning::new(flag, problem, "a CERTIFICATE block; openssl converts it")
    };
    Some(blocks.into_iter().map(warning).collect())
}

fn in_private_key(flag: &'static str, path: &Path) -> Option<Vec<Warning>> {
    let is_world_readable = std::fs::metadata(path).ok()?.permissions().mode() & 0o004 != 0;
    let problem = "is readable by all users".to_owned();
    let warning = Warning::new(flag, problem, "the permissions that `chmod 600` sets");
    Some(Vec::from_iter(is_world_readable.then_some(warning)))
}

//! Writes the files in the data directory of `roomcast dev`: the node configuration with the
//! cluster secret, the document, and the key and the API token of production mode.

use std::io::{self, Write};
use std::path::{Path, PathBuf};

use roomcast_platform::files::private;
use roomcast_platform::tls::{ClusterSecret, random_secret};
use roomcast_proto::engineio::base64;
use roomcast_types::ids::Entropy;

use crate::config::Mode;

/// The file with the secret that signs tokens, in the data directory.
pub(super) const SECRET_FILE: &str = "jwt-secret";
/// The API token file, in the data directory.
pub(super) const API_TOKENS_FILE: &str = "api-tokens";
/// The first line of the node configuration. A file without it belongs to the user.
const NODE_HEADER: &str = "# Written by `roomcast dev` at each start. Only the secret is kept.\n";
/// The start of the document's first line. The mode and a checksum of the other lines follow.
const DOCUMENT_HEADER: &str = "# Written by `roomcast dev` at each start, until you edit it:";

/// The paths of the files.
#[derive(Debug, Clone)]
pub(super) struct Files {
    /// The configuration of node 1. Flags adapt it to the other nodes.
    pub(super) node: PathBuf,
    pub(super) document: PathBuf,
    pub(super) secret: PathBuf,
    pub(super) api_tokens: PathBuf,
    /// The policy in a data directory of 0.4.0.
    pub(super) old_policy: PathBuf,
}

impl Files {
    pub(super) fn in_dir(data_dir: &Path) -> Self {
        Self {
            node: data_dir.join("node.toml"),
            document: data_dir.join("cluster.toml"),
            secret: data_dir.join(SECRET_FILE),
            api_tokens: data_dir.join(API_TOKENS_FILE),
            old_policy: data_dir.join("policy.toml"),
        }
    }

    /// Creates the key and the API token, unless they exist.
    pub(super) fn make_credentials(&self) -> io::Result<()> {
        let secret = [(); 2].map(|()| base64::encode(&Entropy::from_os().pid().0));
        make(&self.secret, &format!("{}\n", secret.concat()))?;
        let token = u128::from_be_bytes(Entropy::from_os().pid().0);
        make(&self.api_tokens, &format!("dev all {token:032x}\n"))
    }

    /// Writes the node configuration, and returns its cluster secret.
    pub(super) fn write_node(&self, settings: &str) -> io::Result<ClusterSecret> {
        let old = read(&self.node)?;
        if !old.is_empty() && !old.starts_with(NODE_HEADER) {
            return Err(io::Error::other(format!(
                "{} was not written by `roomcast dev`; use another --data-dir",
                self.node.display()
            )));
        }
        let old = toml::from_str::<toml::Table>(&old).unwrap_or_default();
        let kept = old.get("secret").and_then(|list| list.get(0)?.as_str());
        let kept = kept.filter(|text| text.parse::<ClusterSecret>().is_ok());
        let secret = kept.map_or_else(random_secret, str::to_owned);
        let text = format!("{NODE_HEADER}secret = [\"{secret}\"]\n{settings}");
        private::create(&self.node)?.write_all(text.as_bytes())?;
        secret.parse().map_err(io::Error::other)
    }

    /// Writes the document, unless the user has written or edited it. The generated one depends on
    /// the mode and the port, which can differ between two starts.
    pub(super) fn write_document(&self, mode: Mode, keys: &str, policy: &str) -> io::Result<()> {
        let old = read(&self.document)?;
        let (first, rest) = old.split_once('\n').unwrap_or((&old, ""));
        let stamp = first.strip_prefix(DOCUMENT_HEADER);
        match stamp.and_then(|it| it.trim().split_once(' ')) {
            Some((_, sum)) if sum == checksum(rest) => {}
            Some((old_mode, _)) if old_mode != mode.name() => {
                return Err(io::Error::other(format!(
                    "{} has your changes for {old_mode} mode; use --mode {old_mode} or another \
                     --data-dir, or delete that file",
                    self.document.display()
                )));
            }
            _ if self.document.exists() => return Ok(()),
            _ => {}
        }
        let generated = format!("{keys}{policy}");
        let header = format!("{DOCUMENT_HEADER} {} {}", mode.name(), checksum(&generated));
        let old_policy = match mode {
            Mode::Production => read(&self.old_policy)?,
            Mode::Development => String::new(),
        };
        // The checksum then differs, so these tables count as the user's changes.
        let text = match old_policy.is_empty() || statements(&old_policy) == statements(policy) {
            true => format!("{header}\n{generated}"),
            false => format!("{header}\n{keys}{old_policy}"),
        };
        private::create(&self.document)?.write_all(text.as_bytes())?;
        match old_policy.is_empty() {
            true => Ok(()),
            false => std::fs::rename(&self.old_policy, self.old_policy.with_extension("toml.old")),
        }
    }
}

fn checksum(text: &str) -> String {
    let hash = ring::digest::digest(&ring::digest::SHA256, text.as_bytes());
    let bytes = hash.as_ref().iter().take(4);
    bytes.map(|byte| format!("{byte:02x}")).collect()
}

fn statements(text: &str) -> Vec<&str> {
    let lines = text.lines().map(str::trim);
    Vec::from_iter(lines.filter(|line| !line.is_empty() && !line.starts_with('#')))
}

/// A missing file is empty.
fn read(path: &Path) -> io::Result<String> {
    match std::fs::read_to_string(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(String::new()),
        text => text,
    }
}

fn make(path: &Path, text: &str) -> io::Result<()> {
    let file = private::options().write(true).create_new(true).open(path);
    match file {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
        file => file?.write_all(text.as_bytes()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after_start(files: &Files, mode: Mode, keys: &str) -> io::Result<String> {
        files.write_document(mode, keys, "['/']\n")?;
        read(&files.document)
    }

    #[test]
    fn a_document_follows_the_flags_until_it_is_edited() {
        let dir = tempfile::tempdir().unwrap();
        let files = Files::in_dir(dir.path());
        after_start(&files, Mode::Development, "a\n").unwrap();
        let second = after_start(&files, Mode::Production, "b\n").unwrap();
        assert!(second.ends_with("\nb\n['/']\n"), "{second}");
        for own in [second + "# Mine\n", "# Mine".to_owned(), String::new()] {
            std::fs::write(&files.document, &own).unwrap();
            assert_eq!(after_start(&files, Mode::Production, "c\n").unwrap(), own);
            let other_mode = after_start(&files, Mode::Development, "c\n");
            assert_eq!(other_mode.is_err(), own.starts_with(DOCUMENT_HEADER));
            assert_eq!(read(&files.document).unwrap(), own);
        }
    }

    #[test]
    fn an_edited_policy_file_moves_into_the_document() {
        for (old, expected) in [
            ("['/mine']\n", "a\n['/mine']\n"),
            ("#\n['/']", "b\n['/']\n"),
        ] {
            let dir = tempfile::tempdir().unwrap();
            let files = Files::in_dir(dir.path());
            std::fs::write(&files.old_policy, old).unwrap();
            after_start(&files, Mode::Production, "a\n").unwrap();
            let text = after_start(&files, Mode::Production, "b\n").unwrap();
            assert!(text.ends_with(expected), "{text}");
            assert!(!files.old_policy.exists());
        }
    }

    #[test]
    fn the_secret_is_kept_and_a_foreign_configuration_is_not_overwritten() {
        let dir = tempfile::tempdir().unwrap();
        let files = Files::in_dir(dir.path());
        let secret = files.write_node("groups = 1\n").unwrap();
        assert_eq!(files.write_node("groups = 2\n").unwrap(), secret);
        assert!(read(&files.node).unwrap().ends_with("groups = 2\n"));
        std::fs::write(&files.node, "seeds = []\n").unwrap();
        assert!(files.write_node("").is_err());
        assert_eq!(read(&files.node).unwrap(), "seeds = []\n");
    }
}

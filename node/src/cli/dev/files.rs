//! Creates the cluster secret of `roomcast dev`, and the files of its production mode.

use std::io::{self, Write};
use std::path::{Path, PathBuf};

use roomcast_platform::files::private;
use roomcast_platform::tls::random_secret;
use roomcast_proto::engineio::base64;
use roomcast_types::ids::Entropy;

/// The nodes' configuration file, in the data directory. It has only the cluster secret.
pub(super) const CLUSTER_SECRET_FILE: &str = "secret.toml";
/// The file with the secret that signs tokens, in the data directory.
const SECRET_FILE: &str = "jwt-secret";
/// The API token file, in the data directory.
const API_TOKENS_FILE: &str = "api-tokens";
/// The policy file, in the data directory.
const POLICY_FILE: &str = "policy.toml";
const POLICY: &str = include_str!("../../../demo/chat/policy.toml");

/// The files of production mode. They are created once, and the user may edit them afterwards.
#[derive(Debug, Clone)]
pub(super) struct Files {
    pub(super) secret: PathBuf,
    pub(super) policy: PathBuf,
    pub(super) api_tokens: PathBuf,
}

impl Files {
    pub(super) fn in_dir(data_dir: &Path) -> Self {
        Self {
            secret: data_dir.join(SECRET_FILE),
            policy: data_dir.join(POLICY_FILE),
            api_tokens: data_dir.join(API_TOKENS_FILE),
        }
    }

    /// Creates the files that do not exist yet.
    pub(super) fn make(&self) -> io::Result<()> {
        let secret = [(); 2].map(|()| base64::encode(&Entropy::from_os().pid().0));
        make(&self.secret, &format!("{}\n", secret.concat()))?;
        let token = u128::from_be_bytes(Entropy::from_os().pid().0);
        make(&self.api_tokens, &format!("dev all {token:032x}\n"))?;
        make(&self.policy, POLICY)
    }
}

/// Creates the cluster secret, unless it exists.
pub(super) fn make_cluster_secret(data_dir: &Path) -> io::Result<()> {
    let text = format!("secret = [\"{}\"]\n", random_secret());
    make(&data_dir.join(CLUSTER_SECRET_FILE), &text)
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

    #[test]
    fn an_edited_policy_is_kept() {
        let dir = tempfile::tempdir().unwrap();
        let files = Files::in_dir(dir.path());
        let after_start = || {
            files.make().unwrap();
            std::fs::read_to_string(&files.policy).unwrap()
        };
        assert_eq!(after_start(), POLICY);
        std::fs::write(&files.policy, "# Mine").unwrap();
        assert_eq!(after_start(), "# Mine");
    }
}

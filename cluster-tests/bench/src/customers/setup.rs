//! Configures cells in production mode, with a namespace per customer.

use std::{fs, io};

use roomcast_cluster_tests::cluster::{Cluster, ClusterSpec};
use tempfile::TempDir;
use tokio::time::sleep;

use crate::{WARM_UP, spec_of};

pub(super) const MEMBERS: usize = 3;
/// The room that ordinary customers use.
pub(super) const ROOM: &str = "chat:all";
/// The API token with all scopes.
pub(super) const OPERATOR_TOKEN: &str = "operator-0123456789abcdef";
/// The API token that is limited to the namespace of [`NOISY`].
pub(super) const NOISY_TOKEN: &str = "noisy-0123456789abcdef";
/// The number of the noisy customer. Ordinary customers are numbered from 1.
pub(super) const NOISY: usize = 0;
const POLICY: &str = r#"
["/org-{org}"]
"chat:*" = "join publish history members presence"
"#;

pub(super) fn namespace_of(customer: usize) -> String {
    format!("/org-{customer}")
}

/// The settings and files that all cells share.
pub(super) struct Setup {
    pub(super) spec: ClusterSpec,
    /// A file with [`OPERATOR_TOKEN`].
    pub(super) token_file: String,
    _folder: TempDir,
}

impl Setup {
    pub(super) fn new() -> io::Result<Self> {
        let folder = tempfile::tempdir()?;
        let scopes = format!("publish,read,{}", namespace_of(NOISY));
        let tokens = format!("ops all {OPERATOR_TOKEN}\nnoisy {scopes} {NOISY_TOKEN}\n");
        let spec = spec_of(MEMBERS)
            .production()
            .flag("--memory-limit", "2GiB")
            .client_tokens()
            .policy(POLICY)
            .file("api_token_file", &tokens);
        let token_file = folder.path().join("operator-token").display().to_string();
        fs::write(&token_file, OPERATOR_TOKEN)?;
        Ok(Self {
            spec,
            token_file,
            _folder: folder,
        })
    }

    pub(super) async fn start(&self) -> io::Result<Cluster> {
        let cell = Cluster::start(&self.spec).await?;
        // A new cluster spreads its leaders.
        sleep(WARM_UP).await;
        Ok(cell)
    }
}

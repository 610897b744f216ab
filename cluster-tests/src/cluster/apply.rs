//! Creates a cluster and changes its document, with the real `roomcast apply`.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use super::{Cluster, Document, POLL};
use crate::process::{Launch, NodeProcess, roomcast_binary};

/// Twice the default `--timeout`, after which the command must have given up.
const APPLIED_WITHIN: Duration = Duration::from_secs(120);

/// The result of `roomcast apply`.
#[derive(Debug)]
pub struct ApplyOutcome {
    /// The exit code, unless a signal ended the command.
    pub code: Option<i32>,
    /// Standard output and standard error.
    pub text: String,
}

impl ApplyOutcome {
    /// Waits for the end of a command from [`Cluster::start_apply`].
    ///
    /// # Errors
    /// When the command does not end.
    pub async fn of(mut command: NodeProcess) -> io::Result<Self> {
        let status = command.wait_exit(APPLIED_WITHIN).await?;
        let text = command.output();
        match status.map(|status| status.code()) {
            Some(code) => Ok(Self { code, text }),
            None => Err(io::Error::other(format!("apply does not end:\n{text}"))),
        }
    }

    fn in_effect(self) -> io::Result<String> {
        match self.code {
            Some(0) => Ok(self.text),
            code => {
                let text = format!("apply exits with {code:?}:\n{}", self.text);
                Err(io::Error::other(text))
            }
        }
    }
}

impl Cluster {
    /// Lets the started members bootstrap if they are empty, and applies [`Cluster::document`].
    ///
    /// # Errors
    /// When the command fails, or a node exits meanwhile.
    pub async fn create(&self) -> io::Result<()> {
        if self.predates_apply {
            return Ok(());
        }
        let file = self.document.write(&self.new_folder())?;
        let command = self.start_apply(&file, &["--create", "--yes", "--confirm"])?;
        // Without this, the command would wait for a node that has rejected its configuration.
        let deadline = Instant::now() + APPLIED_WITHIN;
        while !command.has_ended() && Instant::now() < deadline {
            if let Some(node) = self.nodes.iter().find(|node| node.has_ended()) {
                let text = format!("a node has exited:\n{}", node.tail());
                return Err(io::Error::other(text));
            }
            tokio::time::sleep(POLL).await;
        }
        ApplyOutcome::of(command).await?.in_effect().map(drop)
    }

    /// Applies [`Cluster::document`] to a cluster that has lost it, as after a restore.
    ///
    /// # Errors
    /// As [`Cluster::apply`].
    pub async fn apply_again(&self) -> io::Result<()> {
        self.apply(&self.document).await.map(drop)
    }

    /// Applies a document with `--yes`, and returns the command's output.
    ///
    /// # Errors
    /// Unless the whole document is in effect on every node.
    pub async fn apply(&self, document: &Document) -> io::Result<String> {
        self.try_apply(document, &["--yes"]).await?.in_effect()
    }

    /// Runs `roomcast apply` once, with these flags.
    ///
    /// # Errors
    /// When the command cannot be started or does not end.
    pub async fn try_apply(&self, document: &Document, flags: &[&str]) -> io::Result<ApplyOutcome> {
        let file = document.write(&self.new_folder())?;
        ApplyOutcome::of(self.start_apply(&file, flags)?).await
    }

    /// Starts `roomcast apply` without a terminal. Its seeds are all members ever started.
    ///
    /// # Errors
    /// When the command cannot be started.
    pub fn start_apply(&self, file: &Path, flags: &[&str]) -> io::Result<NodeProcess> {
        let address = |index: &usize| self.addrs[*index].known.to_string();
        let seeds = Vec::from_iter(self.members.iter().map(address)).join(",");
        let file = file.display().to_string();
        let mut args = vec!["apply", &file, "--seeds", &seeds];
        if !self.is_production {
            args.extend(["--mode", "development"]);
        }
        args.extend(flags);
        NodeProcess::start(Launch {
            name: "apply".to_owned(),
            binary: roomcast_binary()?,
            args: args.into_iter().map(str::to_owned).collect(),
            env: vec![("ROOMCAST_SECRET".to_owned(), self.secret.clone())],
            log: self.new_folder().with_extension("log"),
        })
    }

    /// A path in [`Cluster::folder`] that no other call returns.
    #[must_use]
    pub fn new_folder(&self) -> PathBuf {
        let number = self.folders.fetch_add(1, Ordering::Relaxed);
        self.folder().join(format!("apply-{number}"))
    }
}

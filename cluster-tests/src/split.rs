//! Runs the operator's commands that split a cell. Each function fails with the output of its
//! command, unless that command succeeds.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use futures_util::future::try_join_all;
use tokio::process::Command;
use tokio::time::timeout;

use crate::cluster::{Cluster, ClusterSpec};
use crate::operator::command;
use crate::process::roomcast_binary;

const RESTORED_WITHIN: Duration = Duration::from_secs(300);

/// The cell that is split.
#[derive(Debug, Clone, Copy)]
pub struct OldCell<'a> {
    /// Its nodes. The commands go to the first one.
    pub cluster: &'a Cluster,
    /// A file with an API token that both cells accept, if they require one.
    pub token_file: Option<&'a str>,
}

impl OldCell<'_> {
    /// Runs any command that has the flag `--api`.
    pub async fn run(&self, args: &[&str]) -> io::Result<()> {
        let mut args = args.to_vec();
        if let Some(file) = self.token_file {
            args.extend(["--token-file", file]);
        }
        let outcome = command(self.cluster, 0, &args).await?;
        match outcome.success {
            true => Ok(()),
            false => Err(io::Error::other(outcome.text)),
        }
    }

    /// Runs `roomcast split begin`.
    pub async fn begin(&self, patterns: &[&str]) -> io::Result<()> {
        self.run(&[&["split", "begin"], patterns].concat()).await
    }

    /// Runs `roomcast backup`, and returns the new file.
    pub async fn back_up(&self) -> io::Result<PathBuf> {
        let name = format!("{:016x}.backup", rand::random::<u64>());
        let file = self.cluster.folder().join(name);
        let to = file.display().to_string();
        self.run(&["backup", "--to", &to]).await?;
        Ok(file)
    }

    /// Runs `roomcast split finish`.
    pub async fn finish(&self, new: &Cluster) -> io::Result<()> {
        let to = new.addrs[0].api.to_string();
        let mut args = vec!["split", "finish", "--to", &to];
        if let Some(file) = self.token_file {
            args.extend(["--to-token-file", file]);
        }
        self.run(&args).await
    }

    /// Runs `roomcast namespace purge`.
    pub async fn purge(&self, patterns: &[&str]) -> io::Result<()> {
        self.run(&[&["namespace", "purge"], patterns].concat())
            .await
    }
}

/// Runs `roomcast restore --split` for all members of a new cell, which [`Cluster::run`] starts
/// and gives its document.
pub async fn restore(spec: &ClusterSpec, backup: &Path) -> io::Result<Cluster> {
    let cell = Cluster::prepare(spec)?;
    let member = |index: usize| format!("{}={}", index + 1, cell.addrs[index].peer);
    let members = (0..spec.nodes).map(member).collect::<Vec<_>>().join(",");
    let word = format!("{:032x}", rand::random::<u128>());
    let mut restores = Vec::new();
    for index in 0..spec.nodes {
        let mut restore = Command::new(roomcast_binary()?);
        restore.args(["restore", "--split", "--new-cluster", &word]);
        restore.arg("--initial-cluster").arg(&members);
        restore.arg("--node-id").arg((index + 1).to_string());
        restore.arg("--data-dir").arg(cell.data_dir(index));
        restore.arg("--from").arg(backup).kill_on_drop(true);
        restores.push(async move { restore.output().await });
    }
    for output in timeout(RESTORED_WITHIN, try_join_all(restores)).await?? {
        if !output.status.success() {
            let text = String::from_utf8_lossy(&output.stderr).into_owned();
            return Err(io::Error::other(text));
        }
    }
    Ok(cell)
}

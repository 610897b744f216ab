//! `roomcast backup`: writes and verifies backups, and tells the cluster about a good one.
//!
//! - `download`: receives a backup, and writes it to its destination.

mod download;

use std::fs::File;
use std::io::{self, BufReader, Read};
use std::num::NonZeroU32;
use std::path::{Path, PathBuf};
use std::time::Duration;

use download::{Target, Written};
use roomcast_platform::printable;
use roomcast_proto::backup::Header;
use roomcast_types::units::show_mebibytes;
use serde_json::json;

use super::api_client::ApiClient;
use super::error::OperatorError;
use super::restore::invalid_flag;
use super::{Failure, retry};
use crate::api::http::backups::{RECORD_BACKUP_PATH, RecordBackup};
use crate::app::memory_of;
use crate::backup::{self, BackupError, FileError, Verified, folder};
use crate::config::Role;

/// Write a backup of the whole cluster to a file, or verify such a file
#[derive(Debug, clap::Args)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
pub(super) struct Args {
    #[command(subcommand)]
    command: Option<Command>,
    #[command(flatten)]
    node: PatientClient,
    /// Destination of the backup: a file, a directory, or - for standard output
    #[arg(long, value_name = "FILE", required = true)]
    to: Option<String>,
    /// For a directory: verify the new backup, then delete all but the newest N that this flag has
    /// written there for the same cluster. Backups with a later time than the new one stay
    #[arg(long, value_name = "N")]
    keep: Option<NonZeroU32>,
    /// Do not record the file as the cluster's last good backup, because it has yet to be uploaded
    #[arg(long)]
    no_record: bool,
}

// The flags of the commands that call a node.
#[derive(Debug, clap::Args)]
struct PatientClient {
    #[command(flatten)]
    client: ApiClient,
    /// How long to retry while no node is available
    #[arg(long, value_name = "TIME", default_value = retry::WAIT, value_parser = retry::duration)]
    wait: Duration,
}

impl PatientClient {
    async fn call<T>(
        &self,
        request: impl AsyncFn(&ApiClient) -> Result<T, OperatorError>,
    ) -> Result<T, OperatorError> {
        let attempt = async || request(&self.client).await;
        retry::within(self.wait, attempt, OperatorError::is_temporary).await
    }
}

#[derive(Debug, clap::Subcommand)]
enum Command {
    /// Check that this version can restore a backup, without contacting a node
    Verify {
        /// The backup, or - for standard input
        #[arg(value_name = "FILE")]
        file: PathBuf,
    },
    /// Verify a backup, and record it as the cluster's last good one
    Record {
        #[command(flatten)]
        node: Box<PatientClient>,
        /// The backup, or a directory of --keep for its newest backup
        #[arg(value_name = "FILE")]
        file: PathBuf,
    },
}

/// Why `roomcast backup` failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum BackupCommandError {
    /// The node is unreachable or rejected the request.
    #[error(transparent)]
    Node(#[from] OperatorError),
    /// The downloaded backup is incomplete or invalid.
    #[error("no backup was written: {0}")]
    File(Box<BackupError>),
    /// The file cannot be written.
    #[error("{}: {error}{remedy}", .path.display())]
    Write {
        /// The destination file.
        path: PathBuf,
        /// The I/O error.
        error: io::Error,
        /// Empty, or the end of the message.
        remedy: &'static str,
    },
    /// The folder has more backups than `--keep` allows.
    #[error("{} is complete, but older backups could not be deleted", .0.display())]
    Prune(PathBuf, #[source] io::Error),
}

impl From<FileError> for BackupCommandError {
    fn from(error: FileError) -> Self {
        Self::File(Box::new(error.into()))
    }
}

/// Returns the text to print, or `None` if the backup went to standard output.
pub(super) async fn run(args: &Args) -> Result<Option<String>, Failure> {
    match &args.command {
        None => {
            let target = target(args)?;
            Ok(write(args, target).await?)
        }
        Some(Command::Verify { file }) => Ok(Some(report(file, &verify(file)?))),
        Some(Command::Record { node, file }) => {
            let file = newest_if_folder(file)?;
            let header = verify(&file)?.header;
            record(node, &header).await?;
            let contents = backup::describe(&header);
            Ok(Some(format!("{}: recorded {contents}", file.display())))
        }
    }
}

fn target(args: &Args) -> Result<Target, Failure> {
    let to = args.to.as_deref().expect("clap requires this flag");
    let (path, keep) = (PathBuf::from(to), args.keep);
    match keep {
        None if to == "-" => Ok(Target::Stdout),
        _ if path.is_dir() => Ok(Target::Folder { folder: path, keep }),
        None => Ok(Target::File(path)),
        Some(_) => {
            let expected = "an existing directory, because --keep is set";
            Err(invalid_flag("to", "is not a directory", expected))
        }
    }
}

async fn write(args: &Args, target: Target) -> Result<Option<String>, BackupCommandError> {
    let written = fetch(&args.node, &target).await?;
    let mut contents = backup::describe(&written.header);
    // Only the reader of standard output knows whether the backup has arrived.
    let Some(path) = written.path else {
        eprintln!("{contents}");
        return Ok(None);
    };
    if !args.no_record
        && let Err(error) = record(&args.node, &written.header).await
    {
        eprintln!(
            "warning: the backup is complete, but the cluster has not recorded it: {}",
            printable::lines(&error.to_string())
        );
    }
    if written.has_replaced {
        contents.push_str(" (replaced the existing file)");
    }
    if let (Target::Folder { folder, .. }, Some(keep)) = (&target, args.keep) {
        match folder::prune(folder, &path, keep) {
            Ok(0) => {}
            Ok(count) => contents.push_str(&format!(" (deleted {count} older)")),
            Err(error) => return Err(BackupCommandError::Prune(path, error)),
        }
    }
    Ok(Some(format!("{}: {contents}", path.display())))
}

/// Downloads a backup, and once more if old backups had to make room for it.
async fn fetch(node: &PatientClient, target: &Target) -> Result<Written, BackupCommandError> {
    let attempt = async || {
        let download = node.call(async |client| client.backup().await).await?;
        download::to(download, target.clone()).await
    };
    let outcome = attempt().await;
    if let Err(BackupCommandError::Write { path, error, .. }) = &outcome
        && let Target::Folder { folder, keep } = target
        && let Some(keep) = keep
    {
        // Some file systems report a lack of space with another error. Only the backups beyond
        // `keep` go then, and not the one that the new backup would displace.
        let spared = keep.get() as usize - usize::from(download::is_full(error));
        if let Ok(count @ 1..) = folder::make_room(folder, path, spared) {
            eprintln!("deleted {count} older to make room: {error}");
            return attempt().await;
        }
    }
    outcome
}

async fn record(node: &PatientClient, header: &Header) -> Result<(), OperatorError> {
    let body = json!(RecordBackup {
        cluster_id: header.cluster_id.clone(),
        taken_ms: header.taken_ms,
    });
    let post = async |client: &ApiClient| client.post(RECORD_BACKUP_PATH, &body).await;
    node.call(post).await.map(drop)
}

/// Opens a backup file, or standard input for `-`.
pub(super) fn open(path: &Path) -> Result<impl Read + use<>, Failure> {
    let file: Box<dyn Read> = match path == Path::new("-") {
        true => Box::new(io::stdin()),
        false => Box::new(File::open(path).map_err(|error| naming(path, &error))?),
    };
    Ok(BufReader::new(file))
}

fn verify(path: &Path) -> Result<Verified, Failure> {
    backup::verify(open(path)?).map_err(|error| naming(path, &error))
}

fn newest_if_folder(path: &Path) -> Result<PathBuf, Failure> {
    if !path.is_dir() {
        return Ok(path.to_owned());
    }
    let backups = folder::list(path).map_err(|error| naming(path, &error))?;
    let none = || naming(path, &"the directory has no backup that --keep has written");
    backups.into_iter().next().ok_or_else(none)
}

fn naming(path: &Path, error: &dyn std::fmt::Display) -> Failure {
    format!("{}: {error}", path.display()).into()
}

fn report(path: &Path, verified: &Verified) -> String {
    let Verified {
        header,
        lacking,
        state_bytes,
    } = verified;
    let memory = memory_of(Role::All, 0);
    let mut text = format!(
        "{} can be restored: {}\nits state takes {}, which needs a memory limit of at least {}",
        path.display(),
        backup::describe(header),
        show_mebibytes(*state_bytes),
        show_mebibytes(memory.limit_for_state(*state_bytes)),
    );
    if *lacking > 0 {
        text.push_str(&format!(
            "\nthe events of {lacking} log entries were already lost when it was taken"
        ));
    }
    text
}

//! `roomcast backup`: downloads a backup and verifies it while writing. The file gets its final
//! name only after it is complete.

use std::fs::{self, File, OpenOptions, TryLockError};
use std::io::{self, BufWriter, Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use bytes::{Buf, Bytes};
use clap::ArgMatches;
use http::StatusCode;
use serde_json::{Value, json};
use tokio::sync::mpsc;

use super::{Asking, OperatorError};
use crate::api::http::BACKUP_PATH;
use crate::backup::{self, FileError};
use crate::cli::TO_FLAG;
use crate::cli::client::{Asked, RequestError};
use crate::cli::download::Download;
use crate::config::Scope;
use roomcast_base::clock::unix_time;
use roomcast_core::limits;

/// The maximum size of an error response that is read.
const REFUSAL_BYTES_MAX: usize = 64 * 1024;

/// Why `roomcast backup` failed.
#[derive(Debug, thiserror::Error)]
pub enum BackupCommandError {
    /// The node is unreachable or rejected the request.
    #[error(transparent)]
    Node(#[from] OperatorError),
    /// The downloaded backup is incomplete or invalid.
    #[error("no backup was written: {0}")]
    File(#[from] FileError),
    /// The file cannot be written.
    #[error("{path}: {source}")]
    Write {
        /// The destination file.
        path: String,
        /// The I/O error.
        source: io::Error,
    },
}

/// Runs `roomcast backup`. Returns the text to print, or `None` if the backup went to standard
/// output.
///
/// # Errors
/// The backup failed. No partial file is left under the destination name.
pub async fn backup(matches: &ArgMatches) -> Result<Option<String>, BackupCommandError> {
    let to = matches
        .get_one::<String>(TO_FLAG)
        .expect("clap requires this flag");
    let asking = Asking::of(matches, Scope::Operate)?;
    let nothing = json!({});
    let asked = Asked {
        path: BACKUP_PATH,
        body: Some(&nothing),
        token: asking.token(),
    };
    let silence_max = limits::BACKUP_STALL_TIMEOUT;
    let begun = Download::begin(&asking.address, asking.trust.as_ref(), asked, silence_max);
    let mut download = begun.await.map_err(OperatorError::Request)?;
    if download.status != StatusCode::OK {
        return Err(refusal(download).await?.into());
    }
    let target = Target::of(to);
    let (pieces, taken) = mpsc::channel(limits::BACKUP_PARTS_QUEUED_MAX);
    let writing = tokio::task::spawn_blocking(move || write(taken, target));
    let received = receive(&mut download, &pieces).await;
    drop(pieces);
    let written = writing.await.map_err(|error| BackupCommandError::Write {
        path: to.clone(),
        source: io::Error::other(error),
    })?;
    match (received, written) {
        // The failed download is the cause of the incomplete file.
        (Err(error), Err(BackupCommandError::File(_))) => Err(OperatorError::Request(error).into()),
        (_, written) => written,
    }
}

async fn receive(
    download: &mut Download,
    pieces: &mpsc::Sender<Bytes>,
) -> Result<(), RequestError> {
    while let Some(piece) = download.next().await? {
        if pieces.send(piece).await.is_err() {
            // The writer has stopped, and reports its own error.
            return Ok(());
        }
    }
    Ok(())
}

async fn refusal(mut download: Download) -> Result<OperatorError, OperatorError> {
    let mut body = Vec::new();
    while let Some(piece) = download.next().await?
        && body.len() < REFUSAL_BYTES_MAX
    {
        body.extend_from_slice(&piece);
    }
    let answer: Value = serde_json::from_slice(&body).unwrap_or_default();
    Ok(super::refused(download.status, &answer))
}

/// The destination of a backup.
enum Target {
    Stdout,
    File(PathBuf),
}

impl Target {
    fn of(to: &str) -> Self {
        let path = PathBuf::from(to);
        match to {
            "-" => Self::Stdout,
            _ if path.is_dir() => {
                let seconds = unix_time().as_secs();
                Self::File(path.join(format!("roomcast-{seconds}.backup")))
            }
            _ => Self::File(path),
        }
    }
}

/// Verifies the received chunks and writes them to `target`. Blocks.
fn write(
    pieces: mpsc::Receiver<Bytes>,
    target: Target,
) -> Result<Option<String>, BackupCommandError> {
    let path = match target {
        Target::Stdout => {
            let mut tee = Tee::new(pieces, io::stdout().lock());
            let header = backup::check(&mut tee)?;
            tee.to.flush().map_err(FileError::Io)?;
            eprintln!("{}", backup::describe(&header));
            return Ok(None);
        }
        Target::File(path) => path,
    };
    let failed = |source| BackupCommandError::Write {
        path: path.display().to_string(),
        source,
    };
    let mut name = path.clone().into_os_string();
    name.push(".part");
    let part = PathBuf::from(name);
    let replaces = match path.exists() {
        true => " (replaced the existing file)",
        false => "",
    };
    let file = begin(&part).map_err(failed)?;
    let mut tee = Tee::new(pieces, BufWriter::new(file));
    let whole = backup::check(&mut tee).map_err(|error| match error {
        FileError::Io(source) => failed(source),
        other => other.into(),
    });
    let written = whole.and_then(|header| {
        let named = tee.to.into_inner().map_err(io::IntoInnerError::into_error);
        let named = named.and_then(|file| finish(&file, &part, &path));
        named.map(|()| header).map_err(failed)
    });
    match written {
        Ok(header) => Ok(Some(format!(
            "{}: {}{replaces}",
            path.display(),
            backup::describe(&header)
        ))),
        Err(error) => {
            // If the partial file cannot be removed, its `.part` suffix still marks it.
            fs::remove_file(&part).ok();
            Err(error)
        }
    }
}

/// Creates and locks the partial file. Only its owner may read it, because anyone who has a backup
/// can impersonate any client.
fn begin(part: &Path) -> io::Result<File> {
    let mut options = OpenOptions::new();
    options.write(true).create(true).truncate(false).mode(0o600);
    let file = options.open(part)?;
    match file.try_lock() {
        Ok(()) => {}
        Err(TryLockError::WouldBlock) => {
            return Err(io::Error::other(
                "another backup is being written to this file",
            ));
        }
        Err(TryLockError::Error(error)) => return Err(error),
    }
    file.set_len(0)?;
    Ok(file)
}

fn finish(file: &File, part: &Path, path: &Path) -> io::Result<()> {
    file.sync_all()?;
    fs::rename(part, path)?;
    let folder = path.parent().filter(|parent| *parent != Path::new(""));
    File::open(folder.unwrap_or(Path::new(".")))?.sync_all()
}

/// A reader of the received chunks that also writes them to `to`.
struct Tee<W> {
    pieces: mpsc::Receiver<Bytes>,
    piece: Bytes,
    to: W,
}

impl<W: Write> Tee<W> {
    fn new(pieces: mpsc::Receiver<Bytes>, to: W) -> Self {
        Self {
            pieces,
            piece: Bytes::new(),
            to,
        }
    }
}

impl<W: Write> Read for Tee<W> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.piece.is_empty() {
            match self.pieces.blocking_recv() {
                Some(piece) => self.piece = piece,
                None => return Ok(0),
            }
        }
        let count = buffer.len().min(self.piece.len());
        self.to.write_all(&self.piece[..count])?;
        self.piece.copy_to_slice(&mut buffer[..count]);
        Ok(count)
    }
}

//! `roomcast backup`: downloads a backup and verifies it while writing. The file gets its final
//! name only after it is complete.

use std::fs::{self, File, OpenOptions, TryLockError};
use std::io::{self, BufWriter, Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use bytes::{Buf, Bytes};
use roomcast_platform::clock::unix_time;
use roomcast_platform::request::RequestError;
use roomcast_types::limits;
use tokio::sync::mpsc;

use super::api_client::ApiClient;
use super::api_client::download::Download;
use super::error::OperatorError;
use crate::backup::{self, FileError};

/// Write a backup of the whole cluster to a file
#[derive(Debug, clap::Args)]
pub(super) struct Args {
    #[command(flatten)]
    client: ApiClient,
    /// Destination of the backup: a file, a directory, or - for standard output
    #[arg(long, value_name = "FILE")]
    to: String,
}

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

/// Returns the text to print, or `None` if the backup went to standard output.
pub(super) async fn run(args: &Args) -> Result<Option<String>, BackupCommandError> {
    let to = &args.to;
    let mut download = args.client.backup().await?;
    let target = Target::of(to);
    let (chunks, receiver) = mpsc::channel(limits::BACKUP_PARTS_QUEUED_MAX);
    let writing = tokio::task::spawn_blocking(move || write(receiver, target));
    let received = receive(&mut download, &chunks).await;
    drop(chunks);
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
    chunks: &mpsc::Sender<Bytes>,
) -> Result<(), RequestError> {
    while let Some(chunk) = download.next().await? {
        if chunks.send(chunk).await.is_err() {
            // The writer has stopped, and reports its own error.
            return Ok(());
        }
    }
    Ok(())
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
    chunks: mpsc::Receiver<Bytes>,
    target: Target,
) -> Result<Option<String>, BackupCommandError> {
    let path = match target {
        Target::Stdout => {
            let mut tee = Tee::new(chunks, io::stdout().lock());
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
    let file = create_partial(&part).map_err(failed)?;
    let mut tee = Tee::new(chunks, BufWriter::new(file));
    let verified = backup::check(&mut tee).map_err(|error| match error {
        FileError::Io(source) => failed(source),
        other => other.into(),
    });
    let written = verified.and_then(|header| {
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
fn create_partial(part: &Path) -> io::Result<File> {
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
    chunks: mpsc::Receiver<Bytes>,
    chunk: Bytes,
    to: W,
}

impl<W: Write> Tee<W> {
    fn new(chunks: mpsc::Receiver<Bytes>, to: W) -> Self {
        Self {
            chunks,
            chunk: Bytes::new(),
            to,
        }
    }
}

impl<W: Write> Read for Tee<W> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.chunk.is_empty() {
            match self.chunks.blocking_recv() {
                Some(chunk) => self.chunk = chunk,
                None => return Ok(0),
            }
        }
        let count = buffer.len().min(self.chunk.len());
        self.to.write_all(&self.chunk[..count])?;
        self.chunk.copy_to_slice(&mut buffer[..count]);
        Ok(count)
    }
}

//! Receives a backup, and writes it to its destination.

use std::ffi::OsString;
use std::io::{self, ErrorKind, Read, Write};
use std::num::NonZeroU32;
use std::path::{Path, PathBuf};

use bytes::{Buf, Bytes};
use roomcast_platform::clock::unix_time;
use roomcast_platform::request::RequestError;
use roomcast_proto::backup::Header;
use roomcast_types::limits;
use tokio::sync::mpsc;

use super::BackupCommandError;
use crate::backup::{self, BackupError, FileError, ReadBack, folder};
use crate::cli::api_client::download::Download;
use crate::cli::error::OperatorError;

/// A complete backup.
pub(super) struct Written {
    pub(super) header: Header,
    /// `None` for standard output.
    pub(super) path: Option<PathBuf>,
    pub(super) has_replaced: bool,
}

pub(super) async fn to(
    mut download: Download,
    target: Target,
) -> Result<Written, BackupCommandError> {
    let (chunks, receiver) = mpsc::channel(limits::BACKUP_PARTS_QUEUED_MAX);
    let received = Received {
        chunks: receiver,
        chunk: Bytes::new(),
    };
    let writing = tokio::task::spawn_blocking(move || write(received, &target));
    let received = receive(&mut download, &chunks).await;
    drop(chunks);
    let written = writing.await.map_err(|error| FileError::Io(error.into()))?;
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
#[derive(Clone)]
pub(super) enum Target {
    Stdout,
    File(PathBuf),
    /// With `keep`, the folder keeps that many backups of the cluster.
    Folder {
        folder: PathBuf,
        keep: Option<NonZeroU32>,
    },
}

/// Blocks.
fn write(mut from: Received, target: &Target) -> Result<Written, BackupCommandError> {
    let mut head = Vec::new();
    let header = backup::header(Tee(&mut from, &mut head))?;
    let mut from = Read::chain(head.as_slice(), from);
    let of_cluster = OsString::from(folder::series(&header));
    let (path, series, depth) = match target {
        Target::Stdout => {
            let mut to = io::stdout().lock();
            backup::check(Tee(from, &mut to))?;
            to.flush().map_err(FileError::Io)?;
            return Ok(Written {
                header,
                path: None,
                has_replaced: false,
            });
        }
        Target::File(path) => {
            let path = backup::destination(path).map_err(|error| failed(path, error, target))?;
            let series = path.file_name().unwrap_or_default().to_owned();
            (path, series, ReadBack::Checksums)
        }
        Target::Folder { folder, keep: None } => {
            let name = format!("roomcast-{}.backup", unix_time().as_secs());
            (folder.join(name), of_cluster, ReadBack::Checksums)
        }
        // This backup will displace an older one, so it must pass every check of a restore.
        Target::Folder { folder, .. } => {
            let name = folder::file_name(&header);
            (folder.join(name), of_cluster, ReadBack::Restorable)
        }
    };
    let has_replaced = path.exists();
    let saved = backup::save(&path, &series, depth, |to| {
        let copied = io::copy(&mut from, to);
        copied.map(drop).map_err(BackupError::Write)
    });
    saved.map_err(|error| match error {
        BackupError::Write(error) => failed(&path, error, target),
        other => BackupCommandError::File(other.into()),
    })?;
    Ok(Written {
        header,
        path: Some(path),
        has_replaced,
    })
}

pub(super) fn is_full(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded
    )
}

fn failed(path: &Path, error: io::Error, target: &Target) -> BackupCommandError {
    let remedy = match target {
        _ if !is_full(&error) => "",
        Target::Folder { keep: Some(_), .. } => {
            "; add space, keep fewer backups, or delete those of former clusters. The last good \
             backup is never deleted, so the folder needs room for at least two"
        }
        _ => "; add space, or choose another destination",
    };
    BackupCommandError::Write {
        path: path.to_owned(),
        error,
        remedy,
    }
}

/// A reader of the received chunks.
struct Received {
    chunks: mpsc::Receiver<Bytes>,
    chunk: Bytes,
}

impl Read for Received {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.chunk.is_empty() {
            match self.chunks.blocking_recv() {
                Some(chunk) => self.chunk = chunk,
                None => return Ok(0),
            }
        }
        let count = buffer.len().min(self.chunk.len());
        self.chunk.copy_to_slice(&mut buffer[..count]);
        Ok(count)
    }
}

/// A reader that also writes what it reads.
struct Tee<R, W>(R, W);

impl<R: Read, W: Write> Read for Tee<R, W> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.0.read(buffer)?;
        self.1.write_all(&buffer[..count])?;
        Ok(count)
    }
}

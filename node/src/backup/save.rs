//! Writes a backup to a file, which gets its name only after it has been read back.
//!
//! Backups often go to network and FUSE file systems. This module therefore needs only to create a
//! file, to write it in order, and to read it after it is closed. It uses renames, syncs and locks
//! where they exist. It locks no backup, because SMB would then reject the read. Without renames, a
//! kill during the final copy leaves a truncated backup, which no restore accepts.

use std::ffi::OsStr;
use std::fs::{self, File, TryLockError};
use std::io::{self, BufReader, BufWriter, ErrorKind, Write};
use std::path::{Path, PathBuf};

use roomcast_platform::files::private;

use super::{BackupError, check, verify};

const PARTIAL_SUFFIX: &str = ".part";
/// The random digits in the name of a partial file, so that no two writers share one.
const RANDOM_DIGITS: usize = 16;

/// How thoroughly a new file is read back.
#[derive(Debug, Clone, Copy)]
pub(crate) enum ReadBack {
    /// See [`check`].
    Checksums,
    /// See [`verify`].
    Restorable,
}

/// Returns the regular file that a backup to `path` creates or replaces.
pub(crate) fn destination(path: &Path) -> io::Result<PathBuf> {
    match path.symlink_metadata() {
        Ok(_) if !path.is_file() => Err(io::Error::other(
            "it is not a regular file; expected: a file, or a link to one",
        )),
        Ok(found) if found.is_symlink() => path.canonicalize(),
        _ => Ok(path.to_owned()),
    }
}

/// Stores at `path` what `write` writes. The name of the partial file starts with `series`, by
/// which the next backup of that series deletes it if this process is killed. Blocks.
pub(crate) fn save(
    path: &Path,
    series: &OsStr,
    depth: ReadBack,
    write: impl FnOnce(&mut BufWriter<File>) -> Result<(), BackupError>,
) -> Result<(), BackupError> {
    let folder = path.parent().filter(|parent| *parent != Path::new(""));
    let folder = folder.unwrap_or(Path::new("."));
    let series = series.to_string_lossy();
    let _writing = enter(folder, &series);
    let random: u64 = rand::random();
    let part = folder.join(format!(
        "{series}.{random:0RANDOM_DIGITS$x}{PARTIAL_SUFFIX}"
    ));
    create(&part, depth, write)?;
    let published = publish(&part, path);
    // After a rename, it is gone. A file that cannot be deleted is still marked by its suffix.
    fs::remove_file(&part).ok();
    published?;
    match File::open(folder).and_then(|folder| sync(&folder)) {
        // This user may create files in the folder, but not list them.
        Err(error) if error.kind() == ErrorKind::PermissionDenied => Ok(()),
        synced => synced.map_err(BackupError::Write),
    }
}

/// Deletes the partial files of a series, unless another backup is being written to the folder.
/// Returns the lock that says so to the others. Where they cannot see it, one of them may delete
/// this backup's partial file, and this backup then fails.
fn enter(folder: &Path, series: &str) -> io::Result<File> {
    let lock = File::open(folder)?;
    if !matches!(lock.try_lock(), Err(TryLockError::WouldBlock)) {
        let is_partial = |name: &str| {
            let rest = name.strip_prefix(series)?.strip_prefix('.')?;
            Some(rest.strip_suffix(PARTIAL_SUFFIX)?.len() == RANDOM_DIGITS)
        };
        for entry in fs::read_dir(folder)?.flatten() {
            if is_partial(&entry.file_name().to_string_lossy()) == Some(true) {
                fs::remove_file(entry.path()).ok();
            }
        }
    }
    lock.try_lock_shared()?;
    Ok(lock)
}

/// Writes a new file, closes it and reads it back. Some file systems report a failed write only
/// then. Only its owner may read it, because anyone who has a backup can impersonate any client.
fn create(
    path: &Path,
    depth: ReadBack,
    write: impl FnOnce(&mut BufWriter<File>) -> Result<(), BackupError>,
) -> Result<(), BackupError> {
    let file = private::options().write(true).create_new(true).open(path);
    let mut to = BufWriter::new(file.map_err(BackupError::Write)?);
    let written = write(&mut to).and_then(|()| {
        let synced = to.flush().and_then(|()| sync(to.get_ref()));
        synced.map_err(BackupError::Write)
    });
    drop(to);
    let created = written.and_then(|()| read_back(path, depth));
    if created.is_err() {
        fs::remove_file(path).ok();
    }
    created
}

pub(super) fn read_back(path: &Path, depth: ReadBack) -> Result<(), BackupError> {
    let file = BufReader::new(File::open(path).map_err(BackupError::Write)?);
    match depth {
        ReadBack::Checksums => check(file).map(drop).map_err(BackupError::File),
        ReadBack::Restorable => verify(file).map(drop),
    }
}

fn sync(file: &File) -> io::Result<()> {
    let is_absent = |kind| matches!(kind, ErrorKind::InvalidInput | ErrorKind::Unsupported);
    match file.sync_all() {
        Err(error) if is_absent(error.kind()) => Ok(()),
        synced => synced,
    }
}

/// Gives the content of `part` its name. File systems report a missing kind of rename with many
/// codes, and the other ways are safe after any error.
fn publish(part: &Path, path: &Path) -> Result<(), BackupError> {
    match fs::rename(part, path) {
        Ok(()) => Ok(()),
        Err(_) if path.exists() => replace_in_steps(part, path).map_err(BackupError::Write),
        Err(_) => create(path, ReadBack::Checksums, |to| {
            let copied = File::open(part).and_then(|mut from| io::copy(&mut from, to));
            copied.map(drop).map_err(BackupError::Write)
        }),
    }
}

/// Replaces a file where a rename cannot. An interruption leaves the old backup as `….old`.
fn replace_in_steps(part: &Path, path: &Path) -> io::Result<()> {
    let old = part.with_extension("old");
    fs::rename(path, &old).map_err(|error| {
        let problem = format!("cannot replace the file ({error}); expected: a new name");
        io::Error::new(error.kind(), problem)
    })?;
    if let Err(error) = fs::rename(part, path) {
        fs::rename(&old, path)?;
        return Err(error);
    }
    fs::remove_file(old)
}

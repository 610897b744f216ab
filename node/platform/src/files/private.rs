//! Creates files and directories that only their owner can use, whatever the umask is.

use std::fs::{self, DirBuilder, File, OpenOptions, Permissions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt, PermissionsExt};
use std::path::Path;

/// The permissions of the group and of all other users.
const NOT_OWNER: u32 = 0o077;
/// The permissions of users outside the file's group.
const OTHERS: u32 = 0o007;
/// Marks a directory that users share, such as `/tmp`.
const STICKY: u32 = 0o1000;

/// Options with which a new file gets the mode 600.
#[must_use]
pub fn options() -> OpenOptions {
    let mut options = OpenOptions::new();
    options.mode(0o600);
    options
}

/// Like [`File::create`], with the mode 600.
pub fn create(path: impl AsRef<Path>) -> io::Result<File> {
    options().write(true).create(true).truncate(true).open(path)
}

/// Like [`fs::create_dir_all`], with the mode 700.
pub fn create_dir_all(dir: impl AsRef<Path>) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(dir)
}

/// Closes a directory to all users but its owner, and likewise everything below the entries that
/// `is_own` selects. Other entries may be the operator's. Blocks.
///
/// The directory stays as it is if users share it, or if this user may not change it, as with the
/// mount point of a Kubernetes volume. Its closed entries protect the data then.
///
/// # Errors
/// All users can reach one of these entries, and its mode cannot be changed.
pub fn close_dir(dir: &Path, is_own: impl Fn(&str) -> bool) -> io::Result<()> {
    let mut pending = Vec::new();
    let is_exposed = close(dir)?;
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        if entry.file_name().to_str().is_some_and(&is_own) {
            pending.push((entry, is_exposed));
        }
    }
    while let Some((entry, is_reachable)) = pending.pop() {
        let (path, kind) = (entry.path(), entry.file_type()?);
        // A link to a directory stands for data on another disk. Its content is not followed.
        if kind.is_symlink() && !path.is_dir() {
            continue;
        }
        let is_exposed = match close(&path) {
            // A temporary file was renamed after the listing.
            Err(error) if error.kind() == ErrorKind::NotFound => continue,
            closed => closed?,
        };
        if is_exposed && is_reachable {
            let problem = format!(
                "all users can access `{}`, and this user cannot change that; make this user its \
                 owner, or mount the volume with the mode 700",
                path.display()
            );
            return Err(io::Error::new(ErrorKind::PermissionDenied, problem));
        }
        if kind.is_dir() {
            // A directory that this user cannot read is reported by the code that needs it.
            let entries = fs::read_dir(&path).into_iter().flatten().flatten();
            pending.extend(entries.map(|entry| (entry, false)));
        }
    }
    Ok(())
}

/// Removes the permissions of all users but the owner, if possible. Returns whether users outside
/// the group still have access. A read-only disk, which only a recovery reads, is left as it is.
fn close(path: &Path) -> io::Result<bool> {
    let mode = fs::metadata(path)?.permissions().mode();
    if mode & NOT_OWNER == 0 || mode & STICKY != 0 {
        return Ok(mode & OTHERS != 0);
    }
    match fs::set_permissions(path, Permissions::from_mode(mode & 0o700)) {
        Ok(()) => Ok(false),
        Err(error) => match error.kind() {
            ErrorKind::ReadOnlyFilesystem => Ok(false),
            ErrorKind::PermissionDenied | ErrorKind::Unsupported => Ok(mode & OTHERS != 0),
            _ => Err(error),
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_directory_and_its_own_entries_are_closed() {
        for (before, after) in [(0o755, 0o700), (0o2770, 0o700), (0o1777, 0o1777)] {
            let dir = tempfile::tempdir().unwrap();
            let path = |name: &str| dir.path().join(name);
            fs::create_dir(path("log")).unwrap();
            let modes = [
                ("", before, after),
                ("log", 0o2775, 0o700),
                ("log/1", 0o664, 0o600),
                ("script", 0o755, 0o755),
            ];
            for (name, mode, _) in modes {
                if !path(name).exists() {
                    create(path(name)).unwrap();
                }
                fs::set_permissions(path(name), Permissions::from_mode(mode)).unwrap();
            }
            close_dir(dir.path(), |name| name == "log").unwrap();
            for (name, _, expected) in modes {
                let mode = path(name).metadata().unwrap().permissions().mode();
                assert_eq!(mode & 0o7777, expected, "{name}");
            }
        }
    }
}

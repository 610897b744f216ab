//! Resolves the relative paths of a configuration file (docs/reference/configuration.md, "Paths").
//!
//! The working directory is tried first, because released versions used only that directory.

use std::path::{Path, PathBuf};

/// Where a relative path of a configuration file was found.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Found {
    /// The path exists only in the working directory, or it has only one meaning.
    AsWritten,
    /// The path exists in the working directory, and shadows this other file.
    Shadowing(PathBuf),
    /// The path exists only in the file's directory, under this name.
    BesideFile(PathBuf),
    /// The path exists neither in the working directory nor under this name.
    Nowhere(PathBuf),
}

/// Looks for `path`, which the configuration file `file` names.
pub(super) fn find(path: &Path, file: &Path) -> Found {
    // A dangling link exists: it may lead to a volume that is not mounted.
    let exists = |path: &Path| path.symlink_metadata().is_ok();
    let Some(beside) = beside(path, file) else {
        return Found::AsWritten;
    };
    match (exists(path), exists(&beside)) {
        (true, true) if !is_same(path, &beside) => Found::Shadowing(beside),
        (true, _) => Found::AsWritten,
        (false, true) => Found::BesideFile(beside),
        (false, false) => Found::Nowhere(beside),
    }
}

fn is_same(one: &Path, other: &Path) -> bool {
    one.canonicalize().ok() == other.canonicalize().ok()
}

/// `path` in the directory of `file`, unless that is the same place. Links are not resolved,
/// because Kubernetes updates a mounted file by replacing a link.
fn beside(path: &Path, file: &Path) -> Option<PathBuf> {
    let is_empty = |path: &Path| path.as_os_str().is_empty();
    let directory = file.parent().filter(|directory| !is_empty(directory))?;
    let is_working = is_same(directory, Path::new("."));
    (path.is_relative() && !is_empty(path) && !is_working).then(|| directory.join(path))
}

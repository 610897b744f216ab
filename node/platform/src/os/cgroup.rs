//! Finds the cgroups of this process, in version 1 and 2, at their usual mount points.

use std::fs::read_to_string;
use std::path::{Path, PathBuf};

/// Returns the folders of this process's cgroup and of its ancestors for a controller, the
/// innermost first. `root` is the root of the file system.
///
/// A container may see its path on the host, although only its own cgroup is mounted. The mount
/// point is then the only folder that exists.
#[must_use]
pub fn folders(root: &Path, controller: &str) -> Vec<PathBuf> {
    let text = read_to_string(root.join("proc/self/cgroup")).unwrap_or_default();
    let path_of = |wanted: &str| {
        text.lines().find_map(|line| {
            let (names, path) = line.split_once(':')?.1.split_once(":/")?;
            names.split(',').any(|name| name == wanted).then_some(path)
        })
    };
    let mount = root.join("sys/fs/cgroup");
    // The line of version 2 names no controller.
    let (mount, path) = match path_of(controller) {
        Some(path) => (mount.join(controller), path),
        None => (mount, path_of("").unwrap_or_default()),
    };
    let folders = Path::new(path).ancestors().map(|path| mount.join(path));
    folders.filter(|folder| folder.is_dir()).collect()
}

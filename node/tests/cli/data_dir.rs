//! Tests that only the node's user can read its data.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use super::command_line::{roomcast, stderr};
use super::serve::Node;

const IDENTITY: &str = "--node-id 1 --initial-cluster 1=127.0.0.1:5000";

/// A directory and everything below it.
fn tree(path: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(path).into_iter().flatten();
    let below = entries.flat_map(|entry| tree(&entry.unwrap().path()));
    below.chain([path.to_owned()]).collect()
}

fn assert_private(dir: &Path) {
    let paths = tree(dir);
    assert!(paths.len() > 5, "{paths:?}");
    for path in paths {
        let mode = path.metadata().unwrap().permissions().mode() & 0o777;
        let expected = if path.is_dir() { 0o700 } else { 0o600 };
        assert_eq!(mode, expected, "{}", path.display());
    }
}

fn run(line: &str) {
    let output = roomcast(&Vec::from_iter(line.split_whitespace()), &[]);
    assert!(output.status.success(), "{line}: {}", stderr(&output));
}

#[test]
fn new_restored_recovered_and_opened_data_is_closed_to_other_users() {
    let dir = tempfile::tempdir().unwrap();
    let [data, restored, backup] = ["data", "restored", "backup"].map(|it| dir.path().join(it));
    let serve = format!("roomcast serve --mode development --data-dir data {IDENTITY}");
    let node = Node::start(dir.path(), &serve);
    let api = format!("--api 127.0.0.1:{}", node.port + 1);
    run(&format!("snapshot {api}"));
    run(&format!("backup {api} --to {}", backup.display()));
    drop(node);
    assert_private(&data);

    for path in tree(&data) {
        let mode = if path.is_dir() { 0o755 } else { 0o644 };
        fs::set_permissions(path, Permissions::from_mode(mode)).unwrap();
    }
    drop(Node::start(dir.path(), &serve));
    assert_private(&data);

    let (from, to) = (backup.display(), restored.display());
    run(&format!("restore --from {from} --data-dir {to} {IDENTITY}"));
    assert_private(&restored);
    let from = data.display();
    run(&format!(
        "recover --data-dir {from} --accept-missing-events"
    ));
    assert_private(&data);
}

//! Backups to folders that are full, or whose file system lacks an operation.

use std::fs;
use std::path::Path;

use roomcast_cluster_tests::cluster::{Cluster, ClusterSpec};
use roomcast_cluster_tests::disk::Disk;
use roomcast_cluster_tests::prerequisite;
use roomcast_cluster_tests::process::roomcast_binary;
use tokio::process::Command;

use crate::backup::roomcast;
use crate::backup_schedule::{backup, names};

/// Leaves `count` backups in the folder, from the first years of this century. Returns their names.
async fn old_backups(cluster: &Cluster, folder: &Path, count: usize) -> Vec<String> {
    let keep = ["--to", folder.to_str().unwrap(), "--keep", "1"];
    backup(cluster, 0, &keep).await.unwrap();
    let new = names(folder).remove(0);
    for year in 2001..2001 + count {
        let old = format!("roomcast-{year}{}", &new["roomcast-2001".len()..]);
        fs::copy(folder.join(&new), folder.join(old)).unwrap();
    }
    fs::remove_file(folder.join(new)).unwrap();
    names(folder)
}

#[tokio::test]
#[ignore = "needs root"]
async fn a_full_folder_loses_only_displaced_backups_and_never_its_last_good_one() {
    let cluster = Cluster::start(&ClusterSpec::new(1)).await.unwrap();
    // The backups before the run, the damaged ones, --keep, and those that stay beside a new one.
    for (count, damaged, keep, expected) in [
        (4, vec![], "7", Err(vec![0, 1, 2, 3])),
        (4, vec![], "4", Ok(vec![1, 2, 3])),
        (4, vec![], "2", Ok(vec![3])),
        (1, vec![], "1", Err(vec![0])),
        (2, vec![1], "2", Err(vec![0, 1])),
        (2, vec![0, 1], "1", Err(vec![0, 1])),
    ] {
        let disk = Disk::in_memory("1m").unwrap();
        let folder = disk.path().join("backups");
        fs::create_dir(&folder).unwrap();
        let old = old_backups(&cluster, &folder, count).await;
        for index in &damaged {
            fs::write(folder.join(&old[*index]), "damaged").unwrap();
        }
        disk.fill(0).unwrap();
        let words = ["--to", folder.to_str().unwrap(), "--keep", keep];
        let outcome = backup(&cluster, 0, &words).await;
        let mut left = names(&folder);
        match &outcome {
            Ok(report) => assert!(report.contains(&left.pop().unwrap()), "{report}"),
            Err(error) => assert!(error.contains("add space, keep fewer"), "{error}"),
        }
        let index = |name: &String| old.iter().position(|it| it == name).expect(name);
        let left = Vec::from_iter(left.iter().map(index));
        let found = if outcome.is_ok() { Ok(left) } else { Err(left) };
        assert_eq!(found, expected, "{count} {damaged:?} {keep}: {outcome:?}");
    }
}

#[tokio::test]
async fn the_partial_file_of_a_killed_backup_goes_once_no_other_backup_is_being_written() {
    let cluster = Cluster::start(&ClusterSpec::new(1)).await.unwrap();
    let folder = tempfile::tempdir().unwrap();
    let [own, other] = ["x", "x.y"].map(|name| format!("{name}.0123456789abcdef.part"));
    for name in [&own, &other] {
        fs::write(folder.path().join(name), "").unwrap();
    }
    let file = folder.path().join("x");
    let words = ["--to", file.to_str().unwrap()];
    let writer = fs::File::open(folder.path()).unwrap();
    writer.lock_shared().unwrap();
    backup(&cluster, 0, &words).await.unwrap();
    assert_eq!(names(folder.path()), ["x", &own, &other]);
    writer.unlock().unwrap();
    backup(&cluster, 0, &words).await.unwrap();
    assert_eq!(names(folder.path()), ["x", &other]);
}

/// Runs `roomcast backup` while the system calls in `faults` fail, in the syntax of `strace`.
async fn backup_despite(cluster: &Cluster, faults: &str, words: &[&str]) -> Result<(), String> {
    prerequisite::declare("strace");
    let mut strace = Command::new("strace");
    strace.args(["-f", "-o", "/dev/null"]);
    strace.args(faults.split(' ').map(|fault| format!("--inject={fault}")));
    strace.arg(roomcast_binary().unwrap()).arg("backup");
    let api = cluster.addrs[0].api.to_string();
    let output = strace.args(words).args(["--api", &api]).output().await;
    let output = output.expect("SKIPPED: strace is not installed");
    match output.status.success() {
        true => Ok(()),
        false => Err(String::from_utf8_lossy(&output.stderr).into_owned()),
    }
}

#[tokio::test]
#[ignore = "needs strace"]
async fn a_backup_needs_no_optional_operation_and_a_failure_keeps_the_old_files() {
    let cluster = Cluster::start(&ClusterSpec::new(1)).await.unwrap();
    let object_store = "/^rename:error=ENOSYS flock,ftruncate,fchmod,fchmodat,linkat:error=EPERM";
    // The faults, and whether a backup succeeds with --keep and in place of a file.
    for (faults, expected) in [
        ("flock:error=ENOLCK", (true, true)),
        ("fsync:error=EINVAL", (true, true)),
        ("fsync:error=EOPNOTSUPP:when=2", (true, true)),
        ("/^rename:error=EEXIST:when=1", (true, true)),
        (object_store, (true, false)),
        ("/^rename:error=EIO:when=1+2", (true, false)),
        ("fsync:error=EIO", (false, false)),
    ] {
        let folder = tempfile::tempdir().unwrap();
        let old = old_backups(&cluster, folder.path(), 2).await;
        let keep = ["--to", folder.path().to_str().unwrap(), "--keep", "2"];
        let kept = backup_despite(&cluster, faults, &keep).await;
        let left = names(folder.path());
        assert_eq!((left.len(), left != old), (2, kept.is_ok()), "{left:?}");

        let file = folder.path().join(&left[0]);
        let before = fs::read(&file).unwrap();
        let replaced = backup_despite(&cluster, faults, &["--to", file.to_str().unwrap()]).await;
        let found = (kept.is_ok(), replaced.is_ok());
        assert_eq!(found, expected, "{faults}: {kept:?} {replaced:?}");
        assert_eq!(fs::read(&file).unwrap() != before, replaced.is_ok());
        assert_eq!(names(folder.path()), left, "{faults}");
        for name in left {
            let file = folder.path().join(name);
            let verified = roomcast(&["backup", "verify", file.to_str().unwrap()]).await;
            verified.unwrap();
        }
    }
}

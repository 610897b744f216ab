//! A node follows the memory limit of its container, and admits less work near it.

use std::os::unix::fs::PermissionsExt;
use std::process::Command;
use std::time::Duration;
use std::{fs, io};

use roomcast_cluster_tests::cluster::{Cluster, ClusterSpec};
use roomcast_cluster_tests::http;
use roomcast_cluster_tests::prerequisite::{declare, unsupported};
use roomcast_cluster_tests::process::roomcast_binary;
use roomcast_testkit::wait::{ensure, eventually};
use tempfile::TempDir;

const WITHIN: Duration = Duration::from_secs(30);
const POLL: Duration = Duration::from_millis(100);

/// Plain files that a node sees in place of its cgroup, in a mount namespace of its own. The kernel
/// does not enforce them.
struct Container(TempDir);

impl Container {
    fn new(mebibytes: u32) -> io::Result<Self> {
        declare("a mount namespace");
        let container = Self(tempfile::tempdir()?);
        let (folder, binary) = (container.0.path(), roomcast_binary()?);
        fs::create_dir(folder.join("memory"))?;
        let script = format!(
            "#!/bin/sh\nexec unshare --mount sh -c 'mount --bind \"$0\" /sys/fs/cgroup && \
             exec \"$@\"' {folder:?} {binary:?} \"$@\"\n"
        );
        let program = folder.join("roomcast");
        fs::write(&program, script)?;
        fs::set_permissions(&program, fs::Permissions::from_mode(0o700))?;
        if !Command::new("sh")
            .arg(program)
            .arg("--version")
            .output()?
            .status
            .success()
        {
            return Err(unsupported("cannot create a mount namespace"));
        }
        container.resize(mebibytes)?;
        Ok(container)
    }

    fn spec(&self) -> ClusterSpec {
        ClusterSpec {
            binary: Some(self.0.path().join("roomcast")),
            ..ClusterSpec::new(1)
        }
    }

    /// Writes the files of both versions of cgroups. A node never sees an empty one.
    fn resize(&self, mebibytes: u32) -> io::Result<()> {
        for file in ["memory.max", "memory/memory.limit_in_bytes"] {
            let next = self.0.path().join("next");
            fs::write(&next, (mebibytes << 20).to_string())?;
            fs::rename(next, self.0.path().join(file))?;
        }
        Ok(())
    }
}

async fn wait_for(cluster: &Cluster, name: &str, labels: &[&str], holds: impl Fn(f64) -> bool) {
    eventually(WITHIN, POLL, || async {
        let value = http::metric(&cluster.metrics(0).await, name, labels);
        ensure(holds(value), format!("{name} {labels:?} is {value}"))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root"]
async fn the_pools_and_the_states_limit_follow_a_resized_container() -> io::Result<()> {
    let container = Container::new(1024)?;
    let cluster = Cluster::start(&container.spec().flag("--memory-limit", "2GiB")).await?;
    for (size, state, requests) in [(1024, 372, 62), (256, 84, 14), (3072, 756, 126)] {
        container.resize(size)?;
        let limit = size.min(2048);
        for (name, labels, mebibytes) in [
            ("roomcast_memory_max_bytes", &[][..], limit),
            ("roomcast_resource_max_bytes", &[r#""state""#], state),
            ("roomcast_resource_max_bytes", &[r#""requests""#], requests),
        ] {
            wait_for(&cluster, name, labels, |bytes| {
                bytes == f64::from(mebibytes << 20)
            })
            .await;
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root"]
async fn near_its_limit_a_node_withholds_its_pools_and_still_serves_small_requests()
-> io::Result<()> {
    const BACKSTOP: &str = "roomcast_memory_backstop_bytes";
    let container = Container::new(1024)?;
    let cluster = Cluster::start(&container.spec().flag("--memory-limit", "128MiB")).await?;
    // The pools have 48 MiB, and keep a sixteenth. An idle node has more than 4 MiB.
    container.resize(4)?;
    wait_for(&cluster, BACKSTOP, &[], |bytes| {
        bytes == f64::from(45 << 20)
    })
    .await;
    let publish = r#"{"rooms":["a"],"event":"e"}"#;
    let response = http::post(cluster.apis()[0], "/v1/publish", publish).await;
    assert_eq!(response.unwrap().status, 200);
    container.resize(1024)?;
    wait_for(&cluster, BACKSTOP, &[], |bytes| bytes == 0.0).await;
    Ok(())
}

//! Checks a cluster at rest: events have expired, and the disks hold only the retained ones.
//!
//! Within the time of one erasure, each member's files must contain every payload that a room rule
//! covers, and no deleted or expired one. The log may take twice the retained events plus two
//! segments, and each group may have one snapshot.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::sleep;

use crate::api;
use crate::backend::{Backend, EXPIRY, events_in};
use crate::cluster::Node;
use crate::run::Run;
use crate::world::disk::StoredFile;
use crate::world::{clock, fail, last_reached, note, reached};

/// The simulated interval and delay of an erasure, and the time for its snapshots.
const ERASURE_BOUND: Duration = Duration::from_secs(10 + 2 + 3);
/// An erasure takes one check and a few syncs for each file.
const ERASURE_PER_FILE: Duration = Duration::from_millis(600);
/// What the log stores with a payload: the frame, the batch, the rooms and the publisher.
const EVENT_OVERHEAD_BYTES: u64 = 128;

pub(super) async fn check(run: &Run, backend: &Backend) {
    note("the cluster rests");
    sleep(EXPIRY).await;
    check_heartbeats();
    let retained = backend.check_expired().await;
    let members = run.cluster.members();
    join_all(members.iter().map(|node| check_disk(run, node, &retained))).await;
    // The reads now come from the archives.
    backend.check_rooms().await;
    reached("disks checked at rest");
}

/// Separate calls would work too, but an idle node would need several times the CPU time.
fn check_heartbeats() {
    if let Some((at, host)) = last_reached("heartbeat in a call of its own")
        && at + Duration::from_secs(1) > clock::now()
    {
        fail(
            "liveness",
            format!("{host} has no heartbeat stream to a peer"),
        );
    }
}

async fn check_disk(run: &Run, node: &Node, retained: &BTreeSet<usize>) {
    let setup = run.cluster.setup;
    let bytes = run
        .until("liveness", async || retained_bytes(node).await)
        .await;
    let bytes_max = 2 * bytes + 2 * setup.log_segment_bytes;
    let bound = ERASURE_BOUND + ERASURE_PER_FILE * files(node).len() as u32;
    let deadline = clock::now() + bound;
    let verdict = || {
        let files = files(node);
        has_exactly(&files, retained)
            .and_then(|()| is_small(&files, bytes_max, setup.groups as usize))
    };
    while let Err(error) = verdict() {
        if clock::now() > deadline {
            return fail(
                "disks at rest",
                format!("{} after {bound:?}: {error}", node.name),
            );
        }
        sleep(Duration::from_secs(1)).await;
    }
}

/// The space that the retained events of all namespaces need, according to the node's state.
async fn retained_bytes(node: &Node) -> Result<u64, String> {
    let text = api::metrics(node).await?;
    let sum = |series: &str| -> u64 {
        let lines = text.lines().filter(|line| line.starts_with(series));
        lines
            .filter_map(|line| line.rsplit(' ').next()?.parse::<u64>().ok())
            .sum()
    };
    Ok(sum("roomcast_events_kept_bytes{") + EVENT_OVERHEAD_BYTES * sum("roomcast_events_kept{"))
}

/// A node that was removed and has joined again leaves its old data to the operator.
fn files(node: &Node) -> Vec<StoredFile> {
    let mut files = node.disk().expect("a member has a disk").files();
    files.retain(|file| !file.path.contains("/removed-node-"));
    files
}

fn has_exactly(files: &[StoredFile], retained: &BTreeSet<usize>) -> Result<(), String> {
    let mut missing = retained.clone();
    for StoredFile { path, bytes } in files {
        for number in events_in(bytes) {
            if !retained.contains(&number) {
                return Err(format!("{path} has the deleted or expired event {number}"));
            }
            missing.remove(&number);
        }
    }
    missing
        .is_empty()
        .then_some(())
        .ok_or(format!("no file has the retained events {missing:?}"))
}

fn is_small(files: &[StoredFile], log_bytes_max: u64, groups: usize) -> Result<(), String> {
    let sizes = |folder: &str| {
        let inside = files.iter().filter(|file| file.path.contains(folder));
        Vec::from_iter(inside.map(|file| (&file.path, file.bytes.len() as u64)))
    };
    let (log, snapshots) = (sizes("/log/"), sizes("/snapshots/"));
    if log.iter().map(|(_, bytes)| bytes).sum::<u64>() > log_bytes_max {
        return Err(format!("the log exceeds {log_bytes_max} bytes: {log:?}"));
    }
    (snapshots.len() <= groups)
        .then_some(())
        .ok_or(format!("a group has several snapshots: {snapshots:?}"))
}

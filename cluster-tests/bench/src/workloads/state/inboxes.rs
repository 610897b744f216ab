//! Measures the operations whose cost grows with the number of rule-retained events.

use std::cell::Cell;
use std::time::{Duration, Instant};
use std::{fs, io};

use roomcast_cluster_tests::cluster::Role;
use roomcast_cluster_tests::http::metric;
use roomcast_cluster_tests::process::roomcast_binary;
use roomcast_cluster_tests::procfs::cpu_time;
use tokio::process::Command;
use tokio::time::sleep;

use super::node::{Node, RETENTION_GIB};
use super::workload::Workload;
use super::{POLL, WITHIN};
use crate::Meter;
use crate::report::Report;

/// A publish to the inboxes' namespace that no rule retains.
const PROBE: &str = r#"{"namespace":"/ruled0","rooms":["probe"],"event":"m"}"#;
const PROBE_PAUSE: Duration = Duration::from_millis(10);

/// `empty` is the resident memory of an empty node.
pub(super) async fn measure(events: usize, empty: f64, report: &mut Report) -> io::Result<()> {
    let mut add = |what: &str, value: f64| {
        report.add_figure(&format!("{events} events in inboxes: {what}"), 1, value);
    };
    let (mut node, workload) = (Node::start().await?, Workload::inboxes(events));
    let snapshots = timed("fill", &node, &mut add, node.fill(workload)).await?;
    let log = node.metric("roomcast_log_written_bytes_total", &[]).await?;
    add("fill, MB written by snapshots", snapshots as f64 / 1e6);
    add("fill, MB written by the log", log / 1e6);

    add("memory, MB", (node.restart(events).await? - empty) / 1e6);
    add("memory, MB predicted", workload.predicted_bytes() / 1e6);
    let cpu = node.cluster.nodes[0].pid().map(cpu_time);
    add("restart, CPU s", cpu.unwrap_or_default().as_secs_f64());

    let bytes = timed("snapshot", &node, &mut add, node.snapshot()).await?;
    add("snapshot, MB", bytes as f64 / 1e6);

    let bytes = timed("backup", &node, &mut add, backup(&node)).await?;
    add("backup, MB", bytes as f64 / 1e6);

    node.cluster
        .start_as(1, &node.spec, &Role::of(&node.spec, 1))?;
    let bytes = timed("new member", &node, &mut add, catch_up(&node)).await?;
    add("new member, MB backfilled", bytes / 1e6);
    // A second member remains a learner, so the first one keeps its majority.
    node.cluster.wipe(1)?;

    let longest = timed("changed limit", &node, &mut add, change_limit(&node)).await?;
    add(
        "changed limit, longest publish ms",
        longest.as_secs_f64() * 1e3,
    );
    Ok(())
}

/// Adds the duration of a step and the nodes' CPU time.
async fn timed<T>(
    name: &str,
    node: &Node,
    add: &mut impl FnMut(&str, f64),
    step: impl Future<Output = io::Result<T>>,
) -> io::Result<T> {
    let meter = Meter::start(&node.cluster);
    let started = Instant::now();
    let result = step.await?;
    add(&format!("{name}, s"), started.elapsed().as_secs_f64());
    add(&format!("{name}, CPU s"), meter.server());
    Ok(result)
}

/// Returns the size of a backup.
async fn backup(node: &Node) -> io::Result<u64> {
    let file = node.cluster.folder().join("backup");
    let api = node.cluster.addrs[0].api.to_string();
    let mut command = Command::new(roomcast_binary()?);
    command.args(["backup", "--api", &api, "--to"]).arg(&file);
    let output = command.kill_on_drop(true).output().await?;
    if !output.status.success() {
        return Err(io::Error::other(format!("the backup failed: {output:?}")));
    }
    Ok(fs::metadata(file)?.len())
}

/// Waits until the second member has all events, and returns the bytes of its backfill.
async fn catch_up(node: &Node) -> io::Result<f64> {
    let sent = "roomcast_transfer_sent_bytes_total";
    loop {
        node.cluster.wait_ready_within(1, WITHIN).await?;
        // A short log is replicated whole, without a snapshot or a backfill.
        if node.metric(sent, &["kind=\"snapshot\""]).await? == 0.0 {
            return Ok(0.0);
        }
        let text = node.cluster.metrics(1).await;
        let bytes = metric(&text, "roomcast_backfilled_bytes_total", &[]);
        if bytes > 0.0 && metric(&text, "roomcast_history_holes", &[]) == 0.0 {
            return Ok(bytes);
        }
        sleep(POLL).await;
    }
}

/// Doubles `retention_bytes`, and returns the longest publish until the resulting work is done.
async fn change_limit(node: &Node) -> io::Result<Duration> {
    let is_done = Cell::new(false);
    let change = async {
        let doubled = format!("{}GiB", 2 * RETENTION_GIB);
        let document = node.cluster.document.clone();
        let document = document.setting("retention_bytes", &doubled);
        node.cluster.apply(&document).await?;
        node.settle().await?;
        is_done.set(true);
        io::Result::Ok(())
    };
    let probe = async {
        let mut longest = Duration::ZERO;
        while !is_done.get() {
            let started = Instant::now();
            node.publish(vec![PROBE.to_owned()]).await?;
            longest = longest.max(started.elapsed());
            sleep(PROBE_PAUSE).await;
        }
        io::Result::Ok(longest)
    };
    let ((), longest) = tokio::try_join!(change, probe)?;
    Ok(longest)
}

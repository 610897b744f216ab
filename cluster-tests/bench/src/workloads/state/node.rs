//! Fills and restarts the measured node. The caller sets the deadline for all waits.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;
use std::{fs, io};

use bytes::Bytes;
use roomcast_cluster_tests::cluster::{Cluster, ClusterSpec};
use roomcast_cluster_tests::{data_files, http};
use serde_json::Value;
use tokio::time::sleep;

use super::workload::Workload;
use super::{POLL, SAMPLED_WITHIN, WITHIN};
use crate::load::api::Api;
use crate::{Meter, WARM_UP, spec_of};

pub(super) const RETENTION_GIB: u32 = 64;
/// The most publishes that one request may have.
const BATCH: usize = 1_000;
const ATTEMPTS: usize = 600;

/// The only voter of a cluster with one group. The cluster has ports for a second member.
pub(super) struct Node {
    pub(super) cluster: Cluster,
    pub(super) spec: ClusterSpec,
}

impl Node {
    pub(super) async fn start() -> io::Result<Self> {
        let spec = spec_of(2)
            .founded_by(1)
            .flag("--groups", "1")
            .flag("--memory-limit", "64GiB")
            .flag("--transfer-bytes-per-second", "1GiB")
            .setting("namespaces_max", "1000000")
            .setting("retention_count", "100000000")
            .setting("retention", "7d")
            .setting("retention_min", "7d")
            .setting("retention_by_namespace", "/ruled*=2s/1s")
            .setting("retention_by_room", "/ruled*#inbox:*=7d");
        let spec = spec.setting("retention_bytes", &format!("{RETENTION_GIB}GiB"));
        let cluster = Cluster::start(&spec).await?;
        sleep(WARM_UP).await;
        Ok(Self { cluster, spec })
    }

    pub(super) async fn metric(&self, name: &str, labels: &[&str]) -> io::Result<f64> {
        let response = http::get_within(self.cluster.addrs[0].api, "/metrics", WITHIN).await;
        let text = response.map_err(io::Error::other)?.body;
        Ok(http::metric(&text, name, labels))
    }

    /// Repeats each publish until it is acknowledged. An unknown outcome can duplicate an event.
    pub(super) async fn publish(&self, mut publishes: Vec<String>) -> io::Result<()> {
        let mut failure = String::new();
        for _ in 0..ATTEMPTS {
            let body = format!(r#"{{"publishes":[{}]}}"#, publishes.join(","));
            failure = match http::post(self.cluster.addrs[0].api, "/v1/publish-batch", &body).await
            {
                Ok(it) if it.status == 200 && !it.body.contains(r#""ok":false"#) => return Ok(()),
                Ok(it) => it.body,
                Err(error) => error.to_string(),
            };
            let response: Value = serde_json::from_str(&failure).unwrap_or_default();
            let mut outcomes = response["outcomes"].as_array().into_iter().flatten();
            publishes.retain(|_| outcomes.next().is_none_or(|outcome| outcome["ok"] != true));
            sleep(POLL).await;
        }
        Err(io::Error::other(format!("cannot publish: {failure:.300}")))
    }

    /// Returns the total size of the snapshots that the node completed during the fill.
    pub(super) async fn fill(&self, workload: Workload) -> io::Result<u64> {
        let (mut snapshots, others) =
            tokio::try_join!(self.fill_half(workload, 0), self.fill_half(workload, BATCH))?;
        snapshots.extend(others);
        Ok(snapshots.values().sum())
    }

    /// Publishes every second batch, and returns the snapshot files that it saw.
    async fn fill_half(
        &self,
        workload: Workload,
        from: usize,
    ) -> io::Result<BTreeMap<PathBuf, u64>> {
        let mut snapshots = BTreeMap::new();
        for first in (from..workload.events).step_by(2 * BATCH) {
            self.publish(workload.publishes(first, BATCH)).await?;
            snapshots.extend(self.snapshot_files());
        }
        Ok(snapshots)
    }

    /// The sizes of the complete snapshot files, oldest first.
    fn snapshot_files(&self) -> BTreeMap<PathBuf, u64> {
        data_files::list(&self.cluster.data_dir(0).join("groups/0/snapshots"))
            .into_iter()
            .filter(|path| path.extension().is_none())
            .filter_map(|path| fs::metadata(&path).ok().map(|file| (path, file.len())))
            .collect()
    }

    /// Takes a snapshot, and returns its size.
    pub(super) async fn snapshot(&self) -> io::Result<u64> {
        let api = Api::new(self.cluster.api(0));
        api.call("/v1/snapshot", Some(Bytes::from_static(b"{}")))
            .await?;
        let newest = self.snapshot_files().into_values().next_back();
        newest.ok_or_else(|| io::Error::other("the node has no snapshot file"))
    }

    /// Waits until the group has no deferred work.
    pub(super) async fn settle(&self) -> io::Result<()> {
        sleep(SAMPLED_WITHIN).await;
        while self.metric("roomcast_backlog", &[]).await? > 0.0 {
            sleep(Duration::from_secs(1)).await;
        }
        Ok(())
    }

    /// Restarts from a new snapshot, checks the number of events, and returns the resident bytes.
    pub(super) async fn restart(&mut self, events: usize) -> io::Result<f64> {
        self.settle().await?;
        self.snapshot().await?;
        self.cluster.nodes[0].kill9()?;
        self.cluster.nodes[0].restart()?;
        self.cluster.wait_ready_within(0, WITHIN).await?;
        self.settle().await?;
        let retained = self.metric("roomcast_events_kept", &[]).await?;
        if !(events as f64..=events as f64 * 1.01).contains(&retained) {
            let text = format!("the node retains {retained} events; expected: {events}");
            return Err(io::Error::other(text));
        }
        Ok(Meter::start(&self.cluster).resident() as f64)
    }
}

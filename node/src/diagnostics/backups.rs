//! The time of the last good backup.
//!
//! The time is not part of the replicated state, so recording it needs neither a feature level nor
//! a new log entry. Each member stores the latest time that it knows in a file. Members exchange
//! their times when a backup is recorded, and regularly for a member that was down.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures_util::future::join_all;
use parking_lot::Mutex;
use roomcast_cluster::{ApiRequestHandler, Cluster};
use roomcast_platform::clock::unix_ms;
use roomcast_platform::files::read_json;
use roomcast_platform::metrics;
use roomcast_proto::peer::AskResponse;
use roomcast_types::ids::NodeId;
use roomcast_types::limits;
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;
use tokio::time::timeout;

/// A request between nodes. The request and the response are each a time, or `null`. API clients
/// cannot send it, because every request that a node forwards has a query.
const PATH: &str = "/peer/last-backup";
const FILE_NAME: &str = "last-backup.json";
/// The alert waits longer than this, so a member that has missed a record does not raise it.
const EXCHANGE_EVERY: Duration = Duration::from_secs(60);

/// What a member knows about backups. Times are Unix milliseconds.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
struct Record {
    /// When the last good backup was taken.
    taken_ms: Option<u64>,
    /// Since when `backup-max-age` is set. It is stored, so that restarts cannot delay the alert.
    expected_since_ms: Option<u64>,
}

impl Record {
    fn age(self, now_ms: u64) -> Option<Duration> {
        let since = |taken_ms| Duration::from_millis(now_ms.saturating_sub(taken_ms));
        self.taken_ms.map(since)
    }

    /// A new schedule has `age_max` for its first backup.
    fn is_overdue(self, age_max: Duration, now_ms: u64) -> bool {
        let counts_from = self.taken_ms.max(self.expected_since_ms).unwrap_or(now_ms);
        Duration::from_millis(now_ms.saturating_sub(counts_from)) > age_max
    }
}

/// Keeps the time of the last good backup, and its metrics.
#[derive(Debug, Default)]
pub(crate) struct BackupWatch {
    record: Mutex<Record>,
    /// The setting `backup-max-age`.
    age_max: Mutex<Option<Duration>>,
    changed: Notify,
}

impl BackupWatch {
    /// Records a good backup on all members that respond. An older backup changes nothing.
    ///
    /// # Errors
    /// This node is a gateway, and no member has taken the record.
    pub(crate) async fn record(&self, cluster: &Cluster, taken_ms: u64) -> Result<(), String> {
        self.learn(Some(taken_ms));
        let has_reached_member = self.exchange(cluster).await;
        match has_reached_member || !cluster.consensus().is_gateway() {
            true => Ok(()),
            false => Err("no member has recorded the backup".to_owned()),
        }
    }

    /// Returns the latest known time.
    fn learn(&self, taken_ms: Option<u64>) -> Option<u64> {
        let mut record = self.record.lock();
        if taken_ms > record.taken_ms {
            record.taken_ms = taken_ms;
            self.changed.notify_one();
        }
        record.taken_ms
    }

    /// Returns whether any other member has responded.
    async fn exchange(&self, cluster: &Cluster) -> bool {
        let own = cluster.consensus().node_id();
        let members = cluster.consensus().members().into_iter();
        let others = members.filter(|member| member.id != own);
        let requests = others.map(|member| self.exchange_with(cluster, member.id));
        join_all(requests).await.contains(&true)
    }

    async fn exchange_with(&self, cluster: &Cluster, node: NodeId) -> bool {
        let (path, body) = (PATH.to_owned(), Some(json(self.learn(None))));
        let (consensus, deadline) = (cluster.consensus(), limits::ASK_ALL_TIMEOUT);
        match roomcast_cluster::request_node(consensus, node, path, body, deadline).await {
            Ok(response) if response.status == 200 => {
                self.learn(time(&response.body));
                true
            }
            Ok(_) | Err(_) => false,
        }
    }

    /// Updates the metrics. Only members have them.
    pub(super) fn sample(&self, cluster: &Cluster) {
        if cluster.consensus().is_gateway() {
            return;
        }
        let (record, now_ms) = (*self.record.lock(), unix_ms());
        let age = record.age(now_ms);
        metrics::backup_age_seconds().set(age.map_or(f64::NAN, |age| age.as_secs() as f64));
        let age_max = *self.age_max.lock();
        let is_overdue = age_max.is_some_and(|age_max| record.is_overdue(age_max, now_ms));
        metrics::backup_overdue().set(f64::from(u8::from(is_overdue)));
    }

    /// Runs until the node stops.
    pub(super) async fn run(&self, cluster: &Cluster, age_max: Option<Duration>) {
        let consensus = cluster.consensus();
        let (Some(files), Some(writes)) = (consensus.small_files(), consensus.directory_writes())
        else {
            return;
        };
        // A missing or damaged file counts as no record, and the other members supply theirs.
        let dir = files.dir().to_owned();
        let read = writes.run(move || read_json(&dir, FILE_NAME)).await;
        let mut stored: Record = read.unwrap_or_default();
        self.learn(stored.taken_ms);
        self.record.lock().expected_since_ms =
            age_max.map(|_| stored.expected_since_ms.unwrap_or_else(unix_ms));
        *self.age_max.lock() = age_max;
        self.exchange(cluster).await;
        loop {
            self.sample(cluster);
            let (record, files) = (*self.record.lock(), files.clone());
            if record != stored {
                match writes.run(move || files.replace(FILE_NAME, &record)).await {
                    Ok(()) => stored = record,
                    Err(error) => tracing::debug!(%error, "cannot store the last backup's time"),
                }
            }
            let changed = timeout(EXCHANGE_EVERY, self.changed.notified());
            if changed.await.is_err() {
                self.exchange(cluster).await;
            }
        }
    }
}

fn json(taken_ms: Option<u64>) -> Bytes {
    Bytes::from(serde_json::to_vec(&taken_ms).expect("a number serializes to JSON"))
}

fn time(json: &[u8]) -> Option<u64> {
    serde_json::from_slice(json).unwrap_or_default()
}

/// Handles the requests about the last backup, and passes all other requests on.
pub(super) struct Responder<Next> {
    pub(super) watch: Arc<BackupWatch>,
    pub(super) next: Next,
}

#[async_trait]
impl<Next: ApiRequestHandler> ApiRequestHandler for Responder<Next> {
    async fn respond(&self, path: String, body: Option<Bytes>) -> AskResponse {
        if path != PATH {
            return self.next.respond(path, body).await;
        }
        AskResponse {
            status: 200,
            content_type: "application/json".to_owned(),
            body: json(self.watch.learn(time(&body.unwrap_or_default()))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_backup_is_overdue_after_the_later_of_the_last_backup_and_the_setting() {
        let (age_max, now_ms) = (Duration::from_millis(100), 1_000);
        for (taken_ms, expected_since_ms, is_overdue) in [
            (None, 950, false),
            (None, 850, true),
            (Some(10), 950, false),
            (Some(950), 10, false),
            (Some(850), 10, true),
            (Some(2_000), 10, false),
        ] {
            let record = Record {
                taken_ms,
                expected_since_ms: Some(expected_since_ms),
            };
            assert_eq!(record.is_overdue(age_max, now_ms), is_overdue, "{record:?}");
        }
    }

    #[test]
    fn an_older_backup_changes_nothing() {
        let watch = BackupWatch::default();
        assert_eq!(watch.learn(None), None);
        assert_eq!(watch.learn(Some(7)), Some(7));
        assert_eq!(watch.learn(Some(5)), Some(7));
        assert_eq!(watch.learn(None), Some(7));
    }
}

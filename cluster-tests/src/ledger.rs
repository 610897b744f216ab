//! Publishes over HTTP into every Raft group, and checks that nodes have stored what was
//! acknowledged. For tests in which a single group may stop, or a node may have another history.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use crate::cluster::Cluster;
use crate::http;

/// A cluster with a majority acknowledges and replicates within this on a busy machine.
const DONE_WITHIN: Duration = Duration::from_secs(60);
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// Namespaces that are tried to find one in each group.
const CANDIDATES: usize = 200;

/// The acknowledged events of one namespace in each group.
#[derive(Debug)]
pub struct Ledger {
    /// Event numbers by namespace, in the order of their acknowledgements.
    acked: BTreeMap<String, Vec<u64>>,
    last_number: u64,
}

impl Ledger {
    /// Asks the ready node at an index for a namespace in each group.
    ///
    /// # Panics
    /// When the node does not respond.
    pub async fn open(cluster: &Cluster, index: usize) -> Self {
        Self::with_prefix(cluster, index, "/n").await
    }

    /// Like [`Ledger::open`]. Each namespace is this prefix and a number.
    ///
    /// # Panics
    /// When the node does not respond.
    pub async fn with_prefix(cluster: &Cluster, index: usize, prefix: &str) -> Self {
        let status = cluster.status(index).await.expect("the node responds");
        let mut namespaces = BTreeMap::new();
        for number in 0..CANDIDATES {
            let path = format!("/v1/status?namespace={prefix}{number}");
            let found = get(cluster, index, &path).await.expect("the node responds");
            let group = found["namespace"]["group"].as_u64();
            namespaces.insert(
                group.expect("a group is named"),
                format!("{prefix}{number}"),
            );
            if namespaces.len() == status.groups.len() {
                break;
            }
        }
        assert_eq!(namespaces.len(), status.groups.len(), "{namespaces:?}");
        let acked = namespaces.into_values().map(|name| (name, Vec::new()));
        Self {
            acked: acked.collect(),
            last_number: 0,
        }
    }

    /// One namespace of each group.
    #[must_use]
    pub fn namespaces(&self) -> Vec<String> {
        self.acked.keys().cloned().collect()
    }

    /// Publishes one event in every group at an index, and retries until all are acknowledged.
    ///
    /// # Panics
    /// When a group does not acknowledge in time.
    pub async fn write(&mut self, cluster: &Cluster, index: usize) {
        self.last_number += 1;
        let deadline = Instant::now() + DONE_WITHIN;
        for (namespace, acked) in &mut self.acked {
            while let Err(error) = publish(cluster, index, namespace, self.last_number).await {
                let is_in_time = Instant::now() < deadline;
                assert!(is_in_time, "{namespace} at index {index}: {error}");
                sleep(RETRY_PAUSE).await;
            }
            acked.push(self.last_number);
        }
    }

    /// Tries once to publish in every group at an index; returns how many groups acknowledged.
    pub async fn try_write(&mut self, cluster: &Cluster, index: usize) -> usize {
        self.last_number += 1;
        let number = self.last_number;
        let attempts = self.acked.iter_mut().map(|(namespace, acked)| async move {
            let is_acked = publish(cluster, index, namespace, number).await.is_ok();
            acked.extend(is_acked.then_some(number));
            usize::from(is_acked)
        });
        join_all(attempts).await.into_iter().sum()
    }

    /// Waits until each of these indexes has every acknowledged event once and in order.
    ///
    /// # Panics
    /// When a history differs for too long.
    pub async fn assert_stored(&self, cluster: &Cluster, indexes: &[usize]) {
        let deadline = Instant::now() + DONE_WITHIN;
        for index in indexes {
            for (namespace, acked) in &self.acked {
                loop {
                    let mut stored = history(cluster, *index, namespace).await;
                    // An event that was not acknowledged may have been stored.
                    stored.retain(|number| acked.contains(number));
                    if stored == *acked {
                        break;
                    }
                    assert!(
                        Instant::now() < deadline,
                        "{namespace} at index {index} has {stored:?} instead of {acked:?}"
                    );
                    sleep(RETRY_PAUSE).await;
                }
            }
        }
    }
}

async fn get(cluster: &Cluster, index: usize, path: &str) -> Option<Value> {
    let response = http::get(cluster.api(index), path).await.ok()?;
    serde_json::from_str(&response.body).ok()
}

async fn history(cluster: &Cluster, index: usize, namespace: &str) -> Vec<u64> {
    let path = format!("/v1/history?namespace={namespace}&room=ledger");
    let page = get(cluster, index, &path).await.unwrap_or_default();
    let events = page["events"].as_array().into_iter().flatten();
    events
        .filter_map(|event| event["args"][0].as_u64())
        .collect()
}

async fn publish(
    cluster: &Cluster,
    index: usize,
    namespace: &str,
    number: u64,
) -> Result<(), String> {
    let body = json!({
        "namespace": namespace,
        "rooms": ["ledger"],
        "event": "entry",
        "args": [number],
        "key": format!("ledger-{number}"),
    });
    match http::post(cluster.api(index), "/v1/publish", &body.to_string()).await {
        Ok(response) if response.status == 200 => Ok(()),
        other => Err(format!("{other:?}")),
    }
}

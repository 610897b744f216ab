//! Reads each node's uptime and resources from `/v1/series`.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use roomcast_types::ids::NodeId;
use serde::Deserialize;
use tokio::time::{Instant, timeout_at};

use crate::api::http::NodeReport;
use crate::cli::api_client::ApiClient;
use crate::cli::error::OperatorError;
use crate::cli::text::{duration, push};

const PATH: &str = "/v1/series?last=0";
/// How long the command waits for the other nodes together. A hung node then has no values.
const DEADLINE: Duration = Duration::from_secs(3);
const CONCURRENT_REQUESTS: usize = 8;
/// A larger limit means that there is none.
const LIMIT_MAX: f64 = (1_u64 << 53) as f64;
/// Stands for an unknown value.
pub(super) const UNKNOWN: &str = "-";
const BACKUP_AGE: &str = "backup_age_seconds";

/// The usage of each node that has responded.
pub(super) type Usages = BTreeMap<NodeId, Usage>;

/// The parts of a node's `/v1/series` response that the status shows.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Usage {
    now: BTreeMap<String, Option<f64>>,
    totals: BTreeMap<String, Option<f64>>,
}

impl Usage {
    fn value(&self, name: &str) -> Option<f64> {
        *self.now.get(name)?
    }

    fn limit(&self, name: &str) -> Option<f64> {
        self.value(name).filter(|it| *it > 0.0 && *it < LIMIT_MAX)
    }

    pub(super) fn uptime(&self) -> Option<String> {
        Some(duration((*self.totals.get("uptime_s")?)? as u64))
    }

    /// The process's memory, and its percentage of the limit.
    pub(super) fn memory(&self) -> Option<String> {
        // A node reports 0 if its platform cannot measure the memory.
        let used = self.value("memory_bytes").filter(|used| *used > 0.0)?;
        Some(match self.limit("memory_max_bytes") {
            Some(max) => format!("{} ({:.0}%)", size(used), 100.0 * used / max),
            None => size(used),
        })
    }

    /// The version of the document in effect. The inner `None` means that the node has none.
    pub(super) fn document(&self) -> Option<Option<u64>> {
        let version = self.value("document_version")? as u64;
        Some((self.value("document_loaded")? == 1.0).then_some(version))
    }

    pub(super) fn disk_free(&self) -> Option<String> {
        self.value("disk_free_bytes").map(size)
    }
}

/// Reads the usage of all nodes through the node that the command calls.
#[derive(Debug, Default)]
pub(super) struct UsageReader {
    /// Why the token was rejected. `--watch` does not retry, because rejections raise an alert.
    denial: Option<String>,
}

impl UsageReader {
    /// Fails if the called node does not report its own usage. Skips the members that are down.
    pub(super) async fn read(
        &mut self,
        client: &ApiClient,
        report: &NodeReport,
    ) -> Result<Usages, String> {
        if let Some(denial) = &self.denial {
            return Err(denial.clone());
        }
        let own = read_one(client, PATH.to_owned()).await.map_err(|error| {
            if let OperatorError::Refused {
                status: 401 | 403, ..
            } = error
            {
                self.denial = Some(error.to_string());
            }
            error.to_string()
        })?;
        let members = report.nodes.iter().filter(|it| it.up).map(|it| it.id);
        let mut others = Vec::from_iter(members.chain(report.gateways.iter().map(|it| it.id)));
        others.retain(|id| *id != report.node_id);
        let mut responses = stream::iter(others)
            .map(|id| async move { (id, read_one(client, format!("{PATH}&node={id}")).await) })
            .buffer_unordered(CONCURRENT_REQUESTS);
        let mut usages = Usages::from([(report.node_id, own)]);
        let deadline = Instant::now() + DEADLINE;
        while let Ok(Some((id, response))) = timeout_at(deadline, responses.next()).await {
            // The list of problems says why a node does not respond.
            usages.extend(response.ok().map(|usage| (id, usage)));
        }
        Ok(usages)
    }
}

async fn read_one(client: &ApiClient, path: String) -> Result<Usage, OperatorError> {
    client.decode(client.get(&path).await?)
}

/// Adds one line for the state and one for the last backup, if any member reports them.
pub(super) fn summary(text: &mut String, report: &NodeReport, usages: &Usages) {
    let members = Vec::from_iter(report.nodes.iter().filter_map(|it| usages.get(&it.id)));
    for line in [state(&members), backup(&members)].into_iter().flatten() {
        push(text, format_args!("\n{line}"));
    }
}

/// Describes the fullest copy of the replicated state.
fn state(members: &[&Usage]) -> Option<String> {
    let sizes = |it: &&Usage| Some((it.value("state_bytes")?, it.limit("state_max_bytes")?));
    let all = members.iter().filter_map(sizes);
    let (used, max) = all.max_by(|a, b| (a.0 / a.1).total_cmp(&(b.0 / b.1)))?;
    let (percent, used, max) = (100.0 * used / max, size(used), size(max));
    Some(format!(
        "state: {used}, {percent:.0}% of its limit of {max}"
    ))
}

/// Describes the newest backup that any member has recorded.
fn backup(members: &[&Usage]) -> Option<String> {
    let age = |it: &Usage| it.value(BACKUP_AGE).unwrap_or(f64::INFINITY);
    let is_overdue = |it: &Usage| it.value("backup_overdue") == Some(1.0);
    let newest = members.iter().min_by(|a, b| {
        let order = age(a).total_cmp(&age(b));
        order.then(is_overdue(b).cmp(&is_overdue(a)))
    })?;
    let when = match newest.value(BACKUP_AGE) {
        Some(seconds) => format!("{} ago", duration(seconds as u64)),
        None => "none recorded".to_owned(),
    };
    let note = if is_overdue(newest) { ", overdue" } else { "" };
    Some(format!("last good backup: {when}{note}"))
}

/// An approximate size, with one decimal below ten units.
fn size(bytes: f64) -> String {
    let (mut value, mut unit) = (bytes / 1024.0, "KiB");
    for larger in ["MiB", "GiB", "TiB"] {
        if value >= 1024.0 {
            (value, unit) = (value / 1024.0, larger);
        }
    }
    let decimals = usize::from(value < 10.0);
    format!("{value:.decimals$}{unit}")
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn described(line: fn(&[&Usage]) -> Option<String>, members: &[&Value]) -> Option<String> {
        let usage = |now: &&Value| serde_json::from_value(json!({ "now": now })).unwrap();
        let usages: Vec<Usage> = members.iter().map(usage).collect();
        line(&Vec::from_iter(&usages))
    }

    #[test]
    fn the_fullest_state_is_shown() {
        let of = |used: u64, max: u64| json!({ "state_bytes": used, "state_max_bytes": max });
        let (small, full) = (of(1 << 20, 2 << 30), of(1536 << 20, 2 << 30));
        assert_eq!(
            described(state, &[&small, &full, &json!({})]).unwrap(),
            "state: 1.5GiB, 75% of its limit of 2.0GiB"
        );
        assert_eq!(described(state, &[&json!({}), &of(1, 0)]), None);
    }

    #[test]
    fn the_newest_backup_of_any_member_is_shown() {
        let of = |age: Option<u64>, late: u8| json!({ BACKUP_AGE: age, "backup_overdue": late });
        let (none, missing) = (of(None, 0), of(None, 1));
        let (old, new) = (of(Some(200_000), 1), of(Some(600), 0));
        for (members, expected) in [
            (&[&missing, &old, &new][..], "10 min ago"),
            (&[&none, &old], "2 days ago, overdue"),
            (&[&none], "none recorded"),
            (&[&none, &missing], "none recorded, overdue"),
        ] {
            let expected = format!("last good backup: {expected}");
            assert_eq!(described(backup, members), Some(expected));
        }
        assert_eq!(described(backup, &[]), None);
    }
}

//! Checks the critical alerts against the outcomes of the bystanders and of the load.

use std::io;
use std::time::Duration;

use roomcast_cluster_tests::alerts::critical;
use roomcast_cluster_tests::reference::NODES;
use tokio::time::{sleep, timeout};

use super::client::Http;
use super::site::{Check, Site};

/// Each sample makes every node render its metrics, which counts toward the cost of the load.
const SAMPLE_EVERY: Duration = Duration::from_secs(2);

/// Samples the alerts at each node in turn, without an end.
pub(super) async fn sample(site: &Site) {
    for index in (0..NODES).cycle() {
        sleep(SAMPLE_EVERY).await;
        let problems = async {
            let mut http = Http::to_api(&site.dialer(), site.apis[index]).await?;
            match http.fetch("/v1/problems", None, usize::MAX).await? {
                (200, problems) => Ok(serde_json::from_str(&problems)?),
                (_, error) => Err(io::Error::other(error)),
            }
        };
        if let Ok(Ok(problems)) = timeout(4 * SAMPLE_EVERY, problems).await {
            site.alerts.saw(critical(&problems));
        }
    }
}

pub(super) fn judge(site: &Site) {
    for fault in site.alerts.faults() {
        site.report(Check::Alerts, true, &fault);
    }
}

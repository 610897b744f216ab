//! Watches the critical alerts while users and a stranger visit, and causes long incidents.
//!
//! The random faults are too short for an alert. The incidents after them are long enough, and only
//! some of them affect users.

use std::cell::RefCell;
use std::io;
use std::time::Duration;

use roomcast_cluster_tests::alerts::{AlertJudge, DETECTED_WITHIN, critical};
use roomcast_cluster_tests::chaos::INDEXES;
use roomcast_cluster_tests::cluster::Cluster;
use roomcast_cluster_tests::credentials::Endpoint;
use roomcast_cluster_tests::http;
use roomcast_cluster_tests::reference::Visitor;
use tokio::time::sleep;

/// The customer of the visitors, whose events no oracle checks.
const ORG: &str = "visitors";
const VISIT_EVERY: Duration = Duration::from_millis(500);
const SAMPLE_EVERY: Duration = Duration::from_secs(1);
/// A node that waits for a paused peer responds within this time.
const PROBLEMS_WITHIN: Duration = Duration::from_secs(5);
/// Long enough for several samples after an alert is due.
const INCIDENT: Duration = DETECTED_WITHIN.saturating_add(Duration::from_secs(10));
/// Less than the reserve, and more than half of it.
const LOW_DISK_BYTES: u64 = 200 << 20;

pub(crate) struct Watch {
    pub(crate) judge: AlertJudge,
    visitor: Visitor,
    apis: Vec<Endpoint>,
    /// The most critical alerts that held at once.
    pub(crate) most_at_once: RefCell<usize>,
}

impl Watch {
    pub(crate) fn new(visitor: Visitor, cluster: &Cluster) -> Self {
        Self {
            judge: AlertJudge::default(),
            visitor,
            apis: (0..INDEXES).map(|index| cluster.api(index)).collect(),
            most_at_once: RefCell::default(),
        }
    }

    /// Watches until `work` has ended.
    pub(crate) async fn during<T>(&self, work: impl Future<Output = T>) -> T {
        let watched = async { tokio::join!(self.sample(), self.visit(), self.intrude()) };
        tokio::select! {
            done = work => done,
            _ = watched => unreachable!("the watch is endless"),
        }
    }

    async fn sample(&self) {
        for api in self.apis.iter().cycle() {
            let response = http::get_within(api.clone(), "/v1/problems", PROBLEMS_WITHIN).await;
            let problems = response
                .ok()
                .and_then(|it| serde_json::from_str(&it.body).ok());
            let Some(problems) = problems else {
                sleep(SAMPLE_EVERY / 10).await;
                continue;
            };
            let alerts = critical(&problems);
            self.most_at_once
                .replace_with(|most| alerts.len().max(*most));
            self.judge.saw(alerts);
            sleep(SAMPLE_EVERY).await;
        }
    }

    async fn visit(&self) {
        for user in ["ann", "bo", "cy"].into_iter().cycle() {
            let has_published = self.visitor.publishes(ORG, user).await;
            self.judge.witnessed("a visitor", has_published);
            sleep(VISIT_EVERY).await;
        }
    }

    async fn intrude(&self) {
        for round in 0.. {
            self.visitor.intrudes(ORG, round).await;
            sleep(VISIT_EVERY).await;
        }
    }
}

/// Causes each incident, and repairs it. The harmless one comes first, so that no earlier failure
/// can justify an alert during it.
pub(crate) async fn cause(cluster: &mut Cluster, members: &[usize]) -> io::Result<()> {
    let majority = members.len() / 2 + 1;
    for (name, down) in [("one member", 1), ("a majority", majority)] {
        println!("soak: incident: {name} is down");
        for index in &members[..down] {
            cluster.nodes[*index].kill9()?;
        }
        sleep(INCIDENT).await;
        for index in &members[..down] {
            cluster.nodes[*index].restart()?;
        }
        cluster.wait_all_ready().await?;
        // A success must separate the incidents.
        sleep(4 * SAMPLE_EVERY).await;
    }
    if !cluster.disks.is_empty() {
        println!("soak: incident: all disks are low");
        for index in members {
            cluster.disks[*index].fill(LOW_DISK_BYTES)?;
        }
        sleep(INCIDENT).await;
        for index in members {
            cluster.disks[*index].empty()?;
        }
    }
    cluster.wait_all_ready().await
}

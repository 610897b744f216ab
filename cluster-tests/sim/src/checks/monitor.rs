//! Queries every node throughout the run. Replicas must be equal at equal positions, and `status`
//! must report a problem while a node is down or not ready.
//!
//! Any reported problem satisfies the check. A member that has never been ready is exempt.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use futures_util::future::join_all;
use roomcast::internal::NodeReport;
use tokio::time::sleep;

use crate::api;
use crate::cluster::Node;
use crate::run::Run;
use crate::world::{clock, fail, pick, reached};

const INTERVAL: Duration = Duration::from_secs(2);
/// How long `status` may take to notice a problem.
const NOTICE_WITHIN: Duration = Duration::from_secs(10);

#[derive(Default)]
struct Monitor {
    /// The hash of a cluster's group at an entry, and the node that reported it.
    hashes: BTreeMap<(String, u32, u64), (String, String)>,
    /// The number of restores before these hashes.
    era: u32,
    /// Since when each member has been down or not ready.
    unwell_since: BTreeMap<String, Duration>,
}

pub(crate) async fn watch(run: &Run) {
    let mut monitor = Monitor::default();
    loop {
        sleep(INTERVAL).await;
        if monitor.era != run.clients.era.get() {
            // Copies of disks keep the cluster's id, but not the entries after them.
            monitor.era = run.clients.era.get();
            monitor.hashes.clear();
        }
        let (nodes, in_effect) = (run.cluster.nodes(), run.documents.in_effect());
        let statuses = join_all(
            nodes
                .iter()
                .map(|it| api::status_at(it, "/v1/status?hash=true")),
        )
        .await;
        let is_same_era = monitor.era == run.clients.era.get();
        for (node, status) in nodes.iter().zip(&statuses) {
            status
                .iter()
                .filter(|_| is_same_era)
                .for_each(|status| monitor.compare(node, status));
            if let Some(status) = status.as_ref().filter(|_| in_effect > 0) {
                crate::document::check_status(run, node, in_effect, status);
            }
            if is_unwell(node, status.as_ref()) && node.is_member() && node.is_settled.get() {
                monitor
                    .unwell_since
                    .entry(node.name.clone())
                    .or_insert(clock::now());
            } else {
                monitor.unwell_since.remove(&node.name);
            }
        }
        let is_overdue = |node: &&Rc<Node>| {
            let since = monitor.unwell_since.get(&node.name);
            since.is_some_and(|since| clock::now() - *since > NOTICE_WITHIN)
        };
        if let Some(unwell) = nodes.iter().find(is_overdue) {
            check_reported(run, unwell).await;
        }
        // Missing events may still be on their way.
        run.clients
            .books
            .borrow()
            .iter()
            .for_each(|book| drop(book.missing()));
    }
}

impl Monitor {
    fn compare(&mut self, node: &Node, status: &NodeReport) {
        for group in status.groups.iter().filter(|group| !group.hash.is_empty()) {
            let Some(index) = group.hash_at else {
                continue;
            };
            let key = (status.cluster_id.clone(), group.group, index);
            let (hash, other) = self
                .hashes
                .entry(key)
                .or_insert((group.hash.clone(), node.name.clone()));
            if *hash != group.hash {
                let (name, group) = (&node.name, group.group);
                fail(
                    "equal replicas",
                    format!("{name} and {other} differ at entry {index} of group {group}"),
                );
            } else if *other != node.name {
                reached("replicas compared");
            }
        }
    }
}

/// Whether a node is down, is paused or reports that it is not ready.
fn is_unwell(node: &Node, status: Option<&NodeReport>) -> bool {
    let is_silent = node.process().is_none_or(|process| process.is_paused());
    status.map_or(is_silent, |status| !status.ready)
}

async fn check_reported(run: &Run, unwell: &Node) {
    let is_still_unwell = async || is_unwell(unwell, api::status(unwell).await.as_ref());
    let Some(asked) = pick(&run.cluster.running()).filter(|node| !node.is_hidden.get()) else {
        return;
    };
    let is_listed = async || {
        let status = api::status(&asked).await;
        status.is_some_and(|status| status.nodes.iter().any(|node| node.id == unwell.id.get()))
    };
    match api::problems(&asked).await {
        Some(problems) if !problems.is_empty() => {
            reached("status reported a problem that the checker saw")
        }
        Some(_) if is_still_unwell().await && is_listed().await => {
            let (asked, unwell) = (&asked.name, &unwell.name);
            fail(
                "honest status",
                format!(
                    "{asked} says that all is well, but {unwell} has long been down or not ready"
                ),
            );
        }
        _ => {}
    }
}

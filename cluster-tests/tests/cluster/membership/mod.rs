//! Tests that no operator action splits the cluster, or stops it while a majority has all data.
//! Most tests run once with seeds and once with static lists.
//!
//! - `addresses`: nodes that change their address.
//! - `bootstrap`: a cluster that grew from one node.
//! - `commands`: the operator's commands.
//! - `replacement`: replaced disks and growth.

mod addresses;
mod bootstrap;
mod commands;
mod replacement;

use std::fmt::Debug;
use std::time::Duration;

use roomcast_cluster_tests::cluster::{Cluster, ClusterSpec};
use roomcast_cluster_tests::http;
use roomcast_cluster_tests::ledger::Ledger;
use roomcast_cluster_tests::operator::{Discovery, Operator, command};
use roomcast_testkit::wait::{ensure, eventually};

const LATER: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(50);

/// A cluster, its operator, and what it has acknowledged.
struct Site {
    cluster: Cluster,
    operator: Operator,
    ledger: Ledger,
}

/// Five indexes, and a history that outlasts any test.
fn spec() -> ClusterSpec {
    ClusterSpec::new(5)
        .setting("retention", "1h")
        .setting("retention_min", "1h")
}

/// Repeats an observation until it satisfies a condition.
async fn wait_observed<T: Debug, F: Future<Output = T>>(
    what: &str,
    observe: impl Fn() -> F,
    holds: impl Fn(&T) -> bool,
) {
    eventually(LATER, POLL, || async {
        let observed = observe().await;
        ensure(holds(&observed), format!("{what}: {observed:?}"))
    })
    .await;
}

/// Waits until `/readyz` responds with 503 and a reason that contains a text.
async fn wait_not_ready(cluster: &Cluster, index: usize, text: &str) {
    let readiness = || http::get(cluster.addrs[index].client, "/readyz");
    wait_observed(&format!("not ready because of {text:?}"), readiness, |response| {
        matches!(response, Ok(response) if response.status == 503 && response.body.contains(text))
    })
    .await;
}

impl Site {
    /// A ready cluster that has acknowledged an event in every group.
    async fn start(discovery: Discovery, founders: usize) -> Self {
        Self::with(spec(), discovery, founders).await
    }

    async fn with(spec: ClusterSpec, discovery: Discovery, founders: usize) -> Self {
        let started = Operator::bootstrap(spec, discovery, founders).await;
        let (operator, cluster) = started.unwrap();
        let mut ledger = Ledger::open(&cluster, 0).await;
        ledger.write(&cluster, 0).await;
        Self {
            cluster,
            operator,
            ledger,
        }
    }

    async fn wait_ready(&mut self) {
        self.operator.wait_ready(&self.cluster).await.unwrap();
    }

    /// Starts new nodes, then waits until all are ready.
    async fn add_nodes(&mut self, count: usize) {
        for _ in 0..count {
            self.operator.add_node(&mut self.cluster).await.unwrap();
        }
        self.wait_ready().await;
    }

    /// Wipes a member, starts its replacement, and waits until all are ready.
    async fn replace_disk(&mut self, index: usize) {
        self.cluster.wipe(index).unwrap();
        let replaced = self.operator.replace_disk(&mut self.cluster, index).await;
        replaced.unwrap();
        self.wait_ready().await;
    }

    async fn remove_node(&mut self, index: usize) {
        let removed = self.operator.remove_node(&mut self.cluster, index).await;
        removed.unwrap();
    }

    async fn write(&mut self, index: usize) {
        self.ledger.write(&self.cluster, index).await;
    }

    /// Makes the member at an index the leader of group 0, and stops leader spreading.
    async fn lead_first_group(&self, index: usize) {
        let other = self.operator.members().into_iter().find(|at| *at != index);
        // The first transfer makes sure that at least one of the two moves the group.
        for to in [other.unwrap(), index] {
            let id = self.operator.id(to);
            let leader = || self.transfer_first_group(to);
            wait_observed("the leader moves", leader, |leader| *leader == Some(id)).await;
        }
    }

    /// Asks each member in turn to transfer group 0. Returns the leader afterwards.
    async fn transfer_first_group(&self, to: usize) -> Option<u64> {
        let id = self.operator.id(to);
        let args = ["transfer-leader", "--group", "0", "--to", &id.to_string()];
        for index in self.operator.members() {
            if self.first_leader(to).await != Some(id) {
                command(&self.cluster, index, &args).await.unwrap();
            }
        }
        self.first_leader(to).await
    }

    /// The leader of group 0 as the process at an index knows it.
    async fn first_leader(&self, index: usize) -> Option<u64> {
        self.cluster.status(index).await?.groups.first()?.leader
    }

    async fn cluster_id(&self, index: usize) -> String {
        self.cluster.status(index).await.unwrap().cluster_id
    }

    /// The id, address and vote of each member that the node at an index knows, by id.
    async fn known_members(&self, index: usize) -> Vec<(u64, String, bool)> {
        let status = self.cluster.status(index).await;
        let nodes = status.into_iter().flat_map(|status| status.nodes);
        let mut known: Vec<_> = nodes.map(|n| (n.id, n.address, n.votes)).collect();
        known.sort();
        known
    }

    /// Waits until every running member knows exactly the operator's members, as voters and at
    /// their current addresses.
    async fn wait_all_vote(&self) {
        let members = self.operator.members();
        let address = |index: usize| self.cluster.addrs[index].peer.to_string();
        let voter = |index: &usize| (self.operator.id(*index), address(*index), true);
        let mut expected: Vec<_> = members.iter().map(voter).collect();
        expected.sort();
        for index in members.iter().filter(|index| self.cluster.is_up(**index)) {
            let known = || self.known_members(*index);
            let what = format!("index {index} knows {expected:?}");
            wait_observed(&what, known, |known| *known == expected).await;
        }
    }

    /// Every running process is ready, acknowledges in every group, and has every acknowledged
    /// event.
    async fn assert_serves(&mut self) {
        self.wait_ready().await;
        let running = self.cluster.running();
        for index in &running {
            self.write(*index).await;
        }
        self.ledger.assert_stored(&self.cluster, &running).await;
    }
}

//! Tests of several nodes in one process.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{join_all, try_join_all};
use roomcast_platform::edge;
use roomcast_raft::{Config, PeerAddress, Timings};
use roomcast_state::FEATURE_LEVEL;
use roomcast_testkit::wait::until;
use tokio::time::timeout;

use super::Cluster;
use crate::compat::Start;

async fn three_nodes(root: &Path) -> Vec<Arc<Cluster>> {
    let (mut members, mut listeners) = (Vec::new(), Vec::new());
    for id in 1..=3 {
        let listener = edge::bind(([127, 0, 0, 1], 0).into()).unwrap();
        let address = listener.local_addr().unwrap().to_string();
        members.push(PeerAddress { id, address });
        listeners.push(listener);
    }
    let starts = members.iter().zip(listeners).map(|(member, listener)| {
        let dir = root.join(member.id.to_string());
        Cluster::start(Start {
            consensus: Config::small(member.id, &dir, members.clone()),
            ..Start::single_node(&dir, listener)
        })
    });
    let started = timeout(Duration::from_secs(30), try_join_all(starts)).await;
    started.expect("the nodes start in time").unwrap()
}

fn renews_own_lease(node: &Cluster) -> bool {
    let group = &node.groups()[0];
    let capacity = node.consensus().peers().memory.state_bytes() as u64;
    group.renew_as_leader(group.pending.incarnation(), FEATURE_LEVEL, capacity)
}

#[tokio::test(flavor = "current_thread")]
async fn a_leader_renews_no_lease_after_a_pause_until_a_quorum_responds() {
    let root = tempfile::tempdir().unwrap();
    let nodes = three_nodes(root.path()).await;
    let renews = || nodes.iter().any(|node| renews_own_lease(node));
    until("the leader renews its lease", renews).await;

    // This blocks the runtime's only thread, so no task runs before the assertions.
    std::thread::sleep(Timings::regional().election_max * 2);
    let leads = nodes.iter().any(|node| node.consensus().status(0).leading);
    assert!(leads, "the status is outdated");
    assert!(!renews(), "no quorum has responded since the pause");

    until("a leader renews its lease again", renews).await;
    join_all(nodes.iter().map(|node| node.consensus().shutdown())).await;
}

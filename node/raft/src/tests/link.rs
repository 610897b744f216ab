//! A cluster with a proxy on the link from each node to each other node.

use std::collections::BTreeMap;

use roomcast_testkit::proxy::{Proxy, Route};

use super::{Cluster, start};

/// An address without a node.
const NOWHERE: &str = "127.0.0.1:1";

/// The links of a cluster, by (from, to).
pub(super) struct Links(pub(super) BTreeMap<(usize, usize), Proxy>);

impl Links {
    /// Starts a node that reaches its peers, and is reached by them, over the links only.
    pub(super) async fn start(&self, cluster: &mut Cluster, from: usize) {
        // After bootstrap, a node's initial cluster only says where it looks for its peers.
        let mut members = cluster.members();
        for (to, member) in members.iter_mut().enumerate() {
            member.address = match self.0.get(&(from, to)) {
                Some(link) => link.addr().to_string(),
                // The advertised address must not let peers bypass the links.
                None => NOWHERE.to_owned(),
            };
        }
        let node = start(&cluster.specs[from], members, cluster.timings)
            .await
            .unwrap();
        node.consensus.peers().contacts.ignore_hints();
        cluster.nodes[from] = Some(node);
    }

    /// Cuts or restores every link from and to a node.
    pub(super) fn cut(&self, slot: usize, cut: bool) {
        for ((from, to), link) in &self.0 {
            if *from == slot || *to == slot {
                link.partition(cut);
            }
        }
    }
}

/// A cluster whose nodes reach each other over links only.
pub(super) async fn linked() -> (Cluster, Links) {
    let mut cluster = Cluster::running(3).await;
    cluster.kill_all().await;
    // After a failed probe, a node tries the address in the membership, which bypasses the links.
    // The nodes therefore move to addresses that only the links know.
    for spec in &mut cluster.specs {
        spec.move_away().await;
    }
    let mut links = Links(BTreeMap::new());
    for from in 0..3 {
        for to in (0..3).filter(|to| *to != from) {
            let upstream = cluster.specs[to].address.parse().unwrap();
            let link = Proxy::start(vec![upstream], Route::Only(0)).await.unwrap();
            links.0.insert((from, to), link);
        }
        links.start(&mut cluster, from).await;
    }
    (cluster, links)
}

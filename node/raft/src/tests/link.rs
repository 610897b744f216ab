//! A cluster with a proxy on the link from each node to each other node.

use std::collections::BTreeMap;

use roomcast_testkit::proxy::{Proxy, Route};

use super::{Cluster, PeerAddress, start};

/// An address without a node.
const NOWHERE: &str = "127.0.0.1:1";

/// The links of a cluster, by (from, to).
pub(super) struct Links(pub(super) BTreeMap<(usize, usize), Proxy>);

impl Links {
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
    let mut links = BTreeMap::new();
    // After bootstrap, a node's initial cluster only says where it looks for its peers.
    for from in 0..3 {
        let mut members = cluster.members();
        // The advertised address must not let peers bypass the links.
        NOWHERE.clone_into(&mut members[from].address);
        for to in (0..3).filter(|to| *to != from) {
            let upstream = cluster.specs[to].address.parse().unwrap();
            let link = Proxy::start(vec![upstream], Route::Only(0)).await.unwrap();
            members[to] = PeerAddress {
                id: members[to].id,
                address: link.addr().to_string(),
            };
            links.insert((from, to), link);
        }
        let node = start(&cluster.specs[from], members, cluster.timings)
            .await
            .unwrap();
        node.consensus.peers().contacts.ignore_hints();
        cluster.nodes[from] = Some(node);
    }
    (cluster, Links(links))
}

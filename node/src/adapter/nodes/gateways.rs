//! Where the gateways are: each has registered with its address in the log of every group. Who
//! loses its lease in one group is still known by the others.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use crate::adapter::adapter::Adapter;
use crate::adapter::delivery::replica::Replica;
use roomcast_core::ids::NodeId;
use roomcast_raft::peers::{Directory, PeerAddress, Waits};
use roomcast_state::LEVEL_OF_GATEWAYS;

/// How often a gateway looks whether the cluster knows of gateways.
const LOOK_EVERY: Duration = Duration::from_millis(200);

/// See the module's text.
#[derive(Debug)]
pub(in crate::adapter) struct Registered(pub(in crate::adapter) Vec<Arc<Replica>>);

impl Directory for Registered {
    fn gateways(&self) -> Vec<PeerAddress> {
        let gateway = |(id, (address, _)): (NodeId, (Arc<str>, usize))| PeerAddress {
            id,
            address: address.to_string(),
        };
        self.seen().into_iter().map(gateway).collect()
    }
}

impl Registered {
    /// Their addresses, and how many clients each has in all groups.
    fn seen(&self) -> BTreeMap<NodeId, (Arc<str>, usize)> {
        let mut gateways = BTreeMap::new();
        for (id, address, connected) in self.0.iter().flat_map(|replica| replica.gateways()) {
            gateways.entry(id).or_insert((address, 0)).1 += connected;
        }
        gateways
    }
}

impl Adapter {
    /// The gateways of the cluster, and how many clients each has.
    pub(crate) fn gateways(&self) -> Vec<(PeerAddress, usize)> {
        let replicas = self.groups().iter().map(|group| Arc::clone(&group.replica));
        let seen = Registered(replicas.collect()).seen().into_iter();
        let gateway = |(id, (address, connected)): (NodeId, (Arc<str>, usize))| {
            let address = address.to_string();
            (PeerAddress { id, address }, connected)
        };
        seen.map(gateway).collect()
    }
}

/// Waits until every node of the cluster has a version that knows of gateways: before that nobody
/// would find this one.
pub(in crate::adapter) async fn are_known(replicas: &[Arc<Replica>], waits: &Waits) {
    for replica in replicas {
        while replica.view().feature_level() < LEVEL_OF_GATEWAYS {
            waits.set("every node of the cluster to have a version that knows gateways");
            tokio::time::sleep(LOOK_EVERY).await;
        }
    }
}

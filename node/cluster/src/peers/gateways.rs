//! Looks up the addresses of gateways.
//!
//! Each gateway registers its address in every group's Raft log. A gateway that loses its lease in
//! one group can still be found through the others.

use std::collections::BTreeMap;
use std::sync::Arc;

use roomcast_raft::peers::{Directory, PeerAddress};
use roomcast_types::ids::NodeId;

use crate::replica::Replica;

/// A directory of the gateways that are registered in any of these replicas.
#[derive(Debug)]
pub(crate) struct GatewayDirectory(pub(crate) Vec<Arc<Replica>>);

impl Directory for GatewayDirectory {
    fn gateways(&self) -> Vec<PeerAddress> {
        let gateway = |(id, (address, _)): (NodeId, (Arc<str>, usize))| PeerAddress {
            id,
            address: address.to_string(),
        };
        self.by_id().into_iter().map(gateway).collect()
    }
}

impl GatewayDirectory {
    /// Each gateway's address, and its client count summed over all groups.
    pub(crate) fn by_id(&self) -> BTreeMap<NodeId, (Arc<str>, usize)> {
        let mut gateways = BTreeMap::new();
        for (id, address, connected) in self.0.iter().flat_map(|replica| replica.gateways()) {
            gateways.entry(id).or_insert((address, 0)).1 += connected;
        }
        gateways
    }
}

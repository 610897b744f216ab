//! Released items that must be defined in this crate. No product code uses them.

use roomcast_proto::peer as pb;
use roomcast_proto::peer::peer_client::PeerClient;
use roomcast_types::ids::NodeId;
use tonic::transport::Channel;

use crate::consensus::Consensus;
use crate::peers::Class;

#[doc(hidden)]
impl Consensus {
    #[must_use]
    pub fn header(&self, to: NodeId) -> pb::Header {
        self.peers().header(to)
    }

    #[must_use]
    pub fn peer_client(&self, node: NodeId) -> Option<PeerClient<Channel>> {
        self.peers().client(node, Class::Traffic)
    }

    #[must_use]
    pub fn forward_client(&self, node: NodeId) -> Option<PeerClient<Channel>> {
        self.peers().client(node, Class::Forward)
    }

    #[must_use]
    pub fn backend_client(&self, node: NodeId) -> Option<PeerClient<Channel>> {
        self.peers().client(node, Class::Backend)
    }
}

//! Responds to `Identify` requests, which can arrive before this node has a cluster.

use roomcast_proto::peer as pb;
use roomcast_types::ids::NodeId;
use roomcast_types::limits::NODE_ID_MAX;
use tonic::Status;

use super::other_cluster;
use crate::local::LocalNode;
use crate::storage::identity::Stage;
use crate::storage::space;

impl LocalNode {
    /// Responds to a node that may have no cluster, or another one.
    pub(crate) fn identify(
        &self,
        request: &pb::IdentifyRequest,
    ) -> Result<pb::IdentifyResponse, Status> {
        let (from, own, cluster_id) = (request.from, self.peers.node_id(), self.peers.cluster_id());
        let groups = self.started();
        if groups.is_empty() && !cluster_id.is_empty() && from > NODE_ID_MAX {
            // A gateway should follow another member.
            return Err(Status::unavailable("starting"));
        }
        let is_ours = !cluster_id.is_empty() && request.cluster_id == cluster_id;
        if is_ours && from != own {
            // First, because it can end this node's leadership.
            self.generations.on_request(own, request);
            self.peers.contacts.heard(from);
            self.peers
                .contacts
                .record_advertised(from, request.addresses.clone());
        } else if !request.cluster_id.is_empty() && may_claim(request) {
            let addresses = request.addresses.clone();
            self.peers.called_without_cluster(from, addresses);
        }
        other_cluster::on_request(self, request);

        let has = |nodes: Vec<(NodeId, String)>| nodes.iter().any(|(id, _)| *id == from);
        let is_member = groups.iter().any(|group| has(group.members()));
        let votes = groups.iter().any(|group| has(group.voters()));
        let leads = groups.first().is_some_and(|first| first.status().leading);
        let identity = self.identity();
        let stage = identity.as_ref().map(|it| match it.stage {
            Stage::Ready => pb::Stage::Ready,
            Stage::Member => pb::Stage::Member,
        });
        let members = self.other_members().into_iter();
        let barrier = &self.generations.barrier;
        Ok(pb::IdentifyResponse {
            node_id: own,
            cluster_id: identity.iter().map(|it| it.cluster_id.as_str()).collect(),
            initial_cluster: self.initial_cluster.clone(),
            knows_sender: is_member || self.is_founder(from),
            stage: stage.unwrap_or(pb::Stage::Empty).into(),
            groups: identity
                .as_ref()
                .map_or(self.bootstrap_groups, |it| it.groups),
            leads,
            lives: is_ours.then(|| self.generations.for_peer(from)),
            log_ends: self.log_ends(),
            was_removed: leads && is_ours && !is_member && !barrier.is_closed(),
            may_be_empty: is_member && !votes,
            is_complete: self.can_become_voter(),
            cluster: self.cluster(),
            addresses: self.advertised.clone(),
            members: members.map(|member| (member.id, member.address)).collect(),
            token: identity.map_or(0, |it| it.token),
            in_doubt: barrier.is_in_doubt(),
            has_loss: groups.first().is_some_and(|it| it.wal.has_loss()),
            cannot_store: groups.first().is_some_and(|it| !space::can_store(&it.wal)),
            lacks_events: self.lacks_events(),
        })
    }
}

/// Whether the sender's cluster may have a member at the address that was dialed. A node that has
/// not read its log does not know yet.
fn may_claim(request: &pb::IdentifyRequest) -> bool {
    request.dialed_member || request.cluster.as_ref().is_none_or(|it| it.voters == 0)
}

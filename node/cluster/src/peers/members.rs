//! Adds and removes nodes on request of an operator or a joining node.
//!
//! Any node accepts a request and forwards it to the leader of group 0. That leader assigns the ids
//! of new nodes and changes the membership.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use roomcast_proto::command::GiveNode;
use roomcast_proto::command::command::Body;
use roomcast_proto::peer::{
    AdmitRequest, AdmitResponse, ChangeMembersRequest, ChangeMembersResponse, NewMember,
    change_members_request::Change,
};
use roomcast_raft::peers::{Class, PeerAddress, root_cause};
use roomcast_raft::{ChangeError, Consensus, MissingEvents};
use roomcast_state::GivenNode;
use roomcast_state::thin::LocalState;
use roomcast_types::ids::{Entropy, NodeId};
use roomcast_types::limits::NODE_ID_MAX;
use tokio::time::{Instant, sleep, timeout};
use tonic::{Code, Status};

use crate::command_error::CommandError;
use crate::local::LocalGroups;
use crate::propose::encode;

/// How long a request may wait for a leader, and for a majority.
const DEADLINE: Duration = Duration::from_secs(12);
/// How long the leader may take to respond. A removal waits for every group.
const RESPONSE_DEADLINE: Duration = Duration::from_secs(40);
/// How long a new member may be unknown here. A gateway gets the members once a second.
const VIEW_LAG: Duration = Duration::from_secs(2);
/// The pause before a retry.
const PAUSE: Duration = Duration::from_millis(200);

/// Changes the cluster's membership.
#[derive(Debug)]
pub struct MembershipChanger {
    local: Arc<LocalGroups>,
    entropy: Entropy,
    /// The nodes that this leader has added: the term of group 0 and the id, by address. Nodes
    /// retry their requests, and a second request must not replace the node of the first. The lock
    /// is held during an addition.
    added: tokio::sync::Mutex<BTreeMap<String, (u64, NodeId)>>,
}

impl From<CommandError> for Status {
    fn from(error: CommandError) -> Self {
        match error {
            CommandError::Refused(reason) => Self::failed_precondition(reason),
            CommandError::Unavailable(reason) => Self::unavailable(reason),
            CommandError::UnknownOutcome(reason) => Self::deadline_exceeded(reason),
        }
    }
}

impl MembershipChanger {
    pub(crate) fn new(local: Arc<LocalGroups>, entropy: Entropy) -> Self {
        Self {
            local,
            entropy,
            added: tokio::sync::Mutex::default(),
        }
    }

    fn consensus(&self) -> &Consensus {
        &self.local.consensus
    }

    /// Adds a node under the given id, or under the next free one, and returns the id.
    pub async fn add_node(
        &self,
        node_id: Option<NodeId>,
        address: String,
    ) -> Result<NodeId, CommandError> {
        let node_id = node_id.unwrap_or_default();
        let new = NewMember { node_id, address };
        self.change_members(Change::Add(new)).await
    }

    /// Removes a node. Its id is never reused.
    pub async fn remove_node(
        &self,
        node: NodeId,
        missing: MissingEvents,
    ) -> Result<(), CommandError> {
        let deadline = Instant::now() + VIEW_LAG;
        loop {
            let members = self.consensus().members().into_iter();
            let members: Vec<NodeId> = members.map(|member| member.id).collect();
            if members.contains(&node) {
                break;
            }
            if Instant::now() >= deadline {
                let reason = format!("there is no node {node}; the members are {members:?}");
                return Err(CommandError::Refused(reason));
            }
            sleep(PAUSE).await;
        }
        let change = match missing {
            MissingEvents::Reject => Change::Remove(node),
            MissingEvents::Accept => Change::RemoveWithMissingEvents(node),
        };
        self.change_members(change).await.map(drop)
    }

    /// Sends a change to the leader of group 0, and retries while there is none.
    async fn change_members(&self, change: Change) -> Result<NodeId, CommandError> {
        let deadline = Instant::now() + DEADLINE;
        // A leader can append the change before it loses its majority or its connection.
        let mut has_reached_leader = false;
        loop {
            let leader = self.consensus().leader(0);
            has_reached_leader |= leader.is_some();
            let outcome = match leader {
                Some(leader) if leader == self.consensus().node_id() => {
                    self.change_as_leader(&change).await
                }
                Some(leader) => self.forward_change(leader, change.clone()).await,
                None => Err(CommandError::Unavailable(
                    "no node leads group 0".to_owned(),
                )),
            };
            match outcome {
                Err(CommandError::Unavailable(_)) if Instant::now() < deadline => {
                    sleep(PAUSE).await;
                }
                Err(CommandError::Unavailable(reason)) if has_reached_leader => {
                    return Err(CommandError::UnknownOutcome(format!(
                        "{reason}. The change may still take effect; check `roomcast status`"
                    )));
                }
                outcome => return outcome,
            }
        }
    }

    async fn forward_change(&self, leader: NodeId, change: Change) -> Result<NodeId, CommandError> {
        let unavailable =
            |what: String| CommandError::Unavailable(format!("node {leader}: {what}"));
        let peers = self.consensus().peers();
        let client = peers.try_client(leader, Class::Control);
        let mut client = client.map_err(|status| unavailable(root_cause(&status)))?;
        let request = ChangeMembersRequest {
            header: Some(peers.header(leader)),
            change: Some(change),
        };
        match timeout(RESPONSE_DEADLINE, client.change_members(request)).await {
            Ok(Ok(response)) => Ok(response.into_inner().node_id),
            Ok(Err(status)) if status.code() == Code::FailedPrecondition => {
                Err(CommandError::Refused(status.message().to_owned()))
            }
            Ok(Err(status)) if status.code() == Code::DeadlineExceeded => {
                Err(CommandError::UnknownOutcome(status.message().to_owned()))
            }
            Ok(Err(status)) => Err(unavailable(root_cause(&status))),
            Err(_) => Err(unavailable("the request timed out".to_owned())),
        }
    }

    /// Makes a change on the leader of group 0.
    ///
    /// The future is boxed, because the future of a server contains it. An application that awaits
    /// a server would otherwise exceed the compiler's recursion limit.
    fn change_as_leader<'a>(
        &'a self,
        change: &'a Change,
    ) -> BoxFuture<'a, Result<NodeId, CommandError>> {
        Box::pin(async move {
            match change {
                Change::Add(new) => self.add_node_as_leader(new).await,
                Change::Remove(node) => {
                    self.remove_node_as_leader(*node, MissingEvents::Reject)
                        .await
                }
                Change::RemoveWithMissingEvents(node) => {
                    self.remove_node_as_leader(*node, MissingEvents::Accept)
                        .await
                }
            }
        })
    }

    async fn remove_node_as_leader(
        &self,
        node: NodeId,
        missing: MissingEvents,
    ) -> Result<NodeId, CommandError> {
        // Record the highest id first, or it could be assigned again after the removal.
        let members = self.consensus().members().into_iter();
        let highest = members.map(|member| member.id).max().unwrap_or_default();
        if self.local.groups[0].with_state(LocalState::given_node).node < highest {
            self.assign_id(highest).await?;
        }
        let removed = self.consensus().remove_node(node, missing).await;
        removed.map(|()| node).map_err(|error| self.classify(error))
    }

    /// A change that Raft has rejected has an unknown outcome while any change is uncommitted.
    fn classify(&self, error: ChangeError) -> CommandError {
        match error {
            ChangeError::NotLeader { .. } => CommandError::Unavailable(error.to_string()),
            ChangeError::Refused { reason, .. } => match self.consensus().pending_change() {
                Some(_) => CommandError::UnknownOutcome(reason),
                None => CommandError::Refused(reason),
            },
        }
    }

    /// Assigns an id and adds a learner. The leader promotes it after it has caught up.
    async fn add_node_as_leader(&self, new: &NewMember) -> Result<NodeId, CommandError> {
        let NewMember { node_id, address } = new.clone();
        let host = address.rsplit_once(':').map_or("", |(host, _)| host);
        let host = host.trim_matches(['[', ']']);
        if host.parse().is_ok_and(|ip: IpAddr| ip.is_unspecified()) {
            let reason = format!(
                "{address} is a wildcard address; expected: an address that other nodes can reach"
            );
            return Err(CommandError::Refused(reason));
        }
        // Such a group could not add the node, and each attempt would use up an id.
        let mut groups = 0..self.consensus().group_count();
        if let Some(group) = groups.find(|group| self.consensus().leader(*group).is_none()) {
            let reason = format!("no node leads group {group}");
            return Err(CommandError::Unavailable(reason));
        }
        let mut added = self.added.lock().await;
        let term = self.consensus().status(0).term;
        added.retain(|_, (of_term, id)| *of_term == term && self.consensus().is_empty_learner(*id));
        let id = match added.get(&address) {
            Some(&(_, id)) if node_id == 0 => id,
            _ => match self.running_at(&address).await {
                Some(id) if id == node_id => return Ok(id),
                Some(id) => {
                    let reason = format!("node {id} is already running at {address}");
                    return Err(CommandError::Refused(reason));
                }
                None => self.assign_new_id(node_id).await?,
            },
        };
        added.insert(address.clone(), (term, id));
        let learner = self.consensus().add_learner(PeerAddress { id, address });
        learner.await.map_err(|error| self.classify(error))?;
        Ok(id)
    }

    /// Assigns an id that was never used. For 0, it assigns the next one.
    async fn assign_new_id(&self, node_id: NodeId) -> Result<NodeId, CommandError> {
        let contacts = self.consensus().contacts();
        let given = self.local.groups[0].with_state(LocalState::given_node).node;
        let highest = contacts.iter().map(|member| member.id).max();
        let highest = highest.unwrap_or_default().max(given);
        let id = match node_id {
            0 => highest + 1,
            wanted if wanted <= highest => {
                return Err(CommandError::Refused(format!(
                    "ids up to {highest} have been assigned and are never reused: use id {}, or \
                     omit the id",
                    highest + 1
                )));
            }
            wanted => wanted,
        };
        self.assign_id(id).await?;
        Ok(id)
    }

    /// Returns the member that runs at an address. The last failure of a member that has just
    /// started is out of date, so the member is asked again.
    async fn running_at(&self, address: &str) -> Option<NodeId> {
        let mut contacts = self.consensus().contacts().into_iter();
        match contacts.find(|member| member.address == address)? {
            member if member.failure.is_none() => Some(member.id),
            _ => self.consensus().member_at(address).await,
        }
    }

    /// Records in the log that an id was assigned.
    async fn assign_id(&self, node_id: NodeId) -> Result<(), CommandError> {
        let group = &self.local.groups[0];
        if node_id > NODE_ID_MAX {
            let reason = format!("the node id is too large; expected: at most {NODE_ID_MAX}");
            return Err(CommandError::Refused(reason));
        }
        let token = self.entropy.bits64();
        let command = encode(Body::GiveNode(GiveNode { node_id, token }));
        let proposed = group.propose_as_leader(&command, 0).await;
        proposed.map_err(|error| CommandError::Unavailable(error.to_string()))?;
        let mut applied = group.applied();
        let is_given = |_: &u64| group.with_state(LocalState::given_node).node >= node_id;
        let waited = timeout(DEADLINE, applied.wait_for(is_given)).await;
        let ours = GivenNode {
            node: node_id,
            token,
        };
        match waited {
            Ok(Ok(_)) if group.with_state(LocalState::given_node) == ours => Ok(()),
            _ => Err(CommandError::Unavailable(
                "no majority has confirmed the new node id in time".to_owned(),
            )),
        }
    }

    /// Handles the request of a node without an id to join the cluster.
    pub(crate) async fn admit(&self, request: AdmitRequest) -> Result<AdmitResponse, Status> {
        let node_id = self.add_node(None, request.address).await?;
        Ok(AdmitResponse {
            cluster_id: self.consensus().cluster_id().to_owned(),
            node_id,
            groups: self.consensus().group_count(),
        })
    }

    /// Handles a change that another node has forwarded to this leader.
    pub(crate) async fn on_change_members(
        &self,
        request: ChangeMembersRequest,
    ) -> Result<ChangeMembersResponse, Status> {
        let change = request.change;
        let change = change.ok_or_else(|| {
            Status::invalid_argument("the request has no known membership change")
        })?;
        let node_id = self.change_as_leader(&change).await?;
        Ok(ChangeMembersResponse { node_id })
    }
}

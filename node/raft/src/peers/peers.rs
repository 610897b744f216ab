//! Addresses of other nodes, connections per traffic class, and the header of every peer request.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use roomcast_platform::cadence::Cadence;
use roomcast_platform::late::Late;
use roomcast_platform::memory::Memory;
use roomcast_platform::tls::MemberTls;
use roomcast_proto::peer as pb;
use roomcast_proto::peer::peer_client::PeerClient;
use roomcast_types::ids::NodeId;
use roomcast_types::limits::NODE_ID_MAX;
use tokio::sync::Notify;
use tonic::Status;
use tonic::transport::Channel;

use super::bandwidth::Bandwidth;
use super::contacts::{Contacts, PeerContact, Waits};
use super::dial::{Dialer, connect_by, peer_client};
use super::heartbeats::HeartbeatStream;
use super::liveness::Liveness;
use super::operator::Creation;
use super::route::Route;
use super::settings::stream_window_bytes;
use crate::timings::Timings;

/// The ID and address of a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeerAddress {
    /// The node's ID.
    pub id: NodeId,
    /// The `host:port` of the node's peer port.
    pub address: String,
}

/// Lists the nodes that are not Raft members. A higher layer implements it.
pub trait Directory: fmt::Debug + Send + Sync + 'static {
    /// Returns the current gateways.
    fn gateways(&self) -> Vec<PeerAddress>;
}

/// A traffic class. Each class has its own connection, so that one cannot delay another.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Class {
    /// Votes, heartbeats, lease renewals, grants and short queries. It never carries events.
    Control,
    /// Log entries.
    Append,
    /// Snapshots.
    Bulk,
    /// Messages of the layers above Raft.
    Traffic,
    /// Forwarded client requests, which are numerous and long-lived.
    Forward,
    /// Calls to backends.
    Backend,
    /// Queries, and reads of events.
    Read,
}

/// The address book and connection pool for other nodes.
#[derive(Debug)]
pub struct Peers {
    /// This node's ID, or 0 until it has one.
    node_id: AtomicU64,
    /// Set once, when this node joins a cluster.
    cluster_id: OnceLock<String>,
    /// Addresses from the configuration. They take precedence over the membership's, because
    /// operators set them when nodes have moved.
    configured: BTreeMap<NodeId, String>,
    /// Addresses from the membership.
    learned: Mutex<BTreeMap<NodeId, String>>,
    /// The source of gateway addresses.
    directory: Late<Arc<dyn Directory>>,
    /// Describes what this node is waiting for during startup.
    pub(crate) waits: Waits,
    /// Whether an operator has asked for a new cluster.
    pub(crate) creation: Creation,
    /// Reachability, and the addresses of nodes that have moved.
    pub contacts: Contacts,
    /// Lazily connected channels. A channel is replaced when the node's address changes.
    channels: Mutex<BTreeMap<(NodeId, Class), (String, Channel)>>,
    /// The route to each node that has a channel.
    routes: Mutex<BTreeMap<NodeId, Arc<Route>>>,
    /// Notified when a route becomes suspected.
    pub(super) suspicions: Arc<Notify>,
    /// The heartbeat stream to each member.
    pub(super) heartbeats: Mutex<BTreeMap<NodeId, HeartbeatStream>>,
    /// The instants of this node's heartbeats.
    pub(crate) cadence: Cadence,
    /// The rate limit for sending snapshots and history.
    pub bulk: Bandwidth,
    /// This node's memory.
    pub memory: Arc<Memory>,
    /// The TLS configuration for peer connections.
    pub(crate) tls: MemberTls,
}

impl Peers {
    /// Starts with only the configured addresses. `bulk_rate` is in bytes per second.
    pub(crate) fn new(
        node_id: NodeId,
        configured: &[PeerAddress],
        bulk_rate: u64,
        memory: Arc<Memory>,
        tls: MemberTls,
    ) -> Self {
        Self {
            node_id: AtomicU64::new(node_id),
            cluster_id: OnceLock::new(),
            configured: configured
                .iter()
                .map(|m| (m.id, m.address.clone()))
                .collect(),
            learned: Mutex::default(),
            directory: Late::new(),
            waits: Waits::default(),
            creation: Creation::default(),
            contacts: Contacts::default(),
            channels: Mutex::default(),
            routes: Mutex::default(),
            suspicions: Arc::default(),
            heartbeats: Mutex::default(),
            cadence: Cadence::new(Timings::regional().heartbeat),
            bulk: Bandwidth::new(bulk_rate),
            tls,
            memory,
        }
    }

    /// Reports to `waits` what this node is waiting for.
    pub(crate) fn with_waits(self, waits: Waits) -> Self {
        Self { waits, ..self }
    }

    /// Sets the heartbeat interval.
    pub(crate) fn with_heartbeat(self, interval: Duration) -> Self {
        let cadence = Cadence::new(interval);
        Self { cadence, ..self }
    }

    /// Returns this node's ID.
    pub(crate) fn node_id(&self) -> NodeId {
        self.node_id.load(Ordering::Relaxed)
    }

    /// Whether `node` can still be the leader. A partitioned node keeps naming its last leader.
    pub(crate) fn may_lead(&self, node: NodeId) -> bool {
        node == self.node_id() || self.contacts.may_lead(node)
    }

    /// Sets the ID that the cluster assigned. Until then the node exchanges no cluster messages.
    pub(crate) fn set_node_id(&self, node_id: NodeId) {
        debug_assert!(self.cluster_id().is_empty() || node_id == self.node_id());
        self.node_id.store(node_id, Ordering::Relaxed);
    }

    /// Sets the cluster ID. From now on, requests from this cluster are accepted.
    pub(crate) fn set_cluster_id(&self, cluster_id: String) {
        let id = self.cluster_id.get_or_init(|| cluster_id.clone());
        assert_eq!(*id, cluster_id, "a node's cluster ID cannot change");
    }

    /// Returns the cluster ID, which is empty until this node has joined a cluster.
    pub(crate) fn cluster_id(&self) -> &str {
        self.cluster_id.get().map_or("", String::as_str)
    }

    /// Records an address from the Raft membership.
    pub(crate) fn learn(&self, node: NodeId, address: &str) {
        // The lock is held to the end, so that both changes become visible together.
        let mut learned = self.learned.lock();
        let before = learned.insert(node, address.to_owned());
        if before.is_some_and(|before| before != address) {
            self.contacts.record_move(node, address);
        }
    }

    /// Sets the source of gateway addresses.
    pub fn set_directory(&self, directory: Arc<dyn Directory>) {
        self.directory.set(directory);
    }

    /// Returns the cluster's gateways, excluding this node.
    pub fn gateways(&self) -> Vec<PeerAddress> {
        let directory = self.directory.get();
        let mut gateways = directory.map_or_else(Vec::new, |directory| directory.gateways());
        gateways.retain(|gateway| gateway.id != self.node_id());
        gateways
    }

    /// Returns a node's address. In order of precedence, it comes from a probe after a move, the
    /// configuration, the membership, or a gateway's registration.
    pub(crate) fn address(&self, node: NodeId) -> Option<String> {
        let found = self.contacts.found(node);
        let found = found.or_else(|| self.static_addresses(node).into_iter().next());
        found.or_else(|| {
            let gateways = self.gateways().into_iter();
            let mut found = gateways.filter(|gateway| gateway.id == node);
            found.next().map(|gateway| gateway.address)
        })
    }

    /// Returns a node's addresses from the configuration and the membership, preferred first.
    pub(crate) fn static_addresses(&self, node: NodeId) -> Vec<String> {
        let configured = self.configured.get(&node).cloned();
        let learned = self.learned.lock().get(&node).cloned();
        // This node never dials itself, so it would not notice that its own entry is out of date.
        match node == self.node_id() {
            true => learned.into_iter().chain(configured).collect(),
            false => configured.into_iter().chain(learned).collect(),
        }
    }

    /// Returns the address of every known member except this node.
    pub(crate) fn addresses(&self) -> BTreeMap<NodeId, String> {
        let mut nodes: Vec<NodeId> = self.learned.lock().keys().copied().collect();
        nodes.extend(self.configured.keys());
        let known = nodes.into_iter().filter(|node| *node != self.node_id());
        known
            .filter_map(|node| Some((node, self.address(node)?)))
            .collect()
    }

    /// The address at which a node responds, if it is the one that the node prefers. A tunnel or a
    /// fallback address must not get into the membership: a replacement would not match it.
    pub(crate) fn confirmed_address(&self, id: NodeId) -> Option<String> {
        let contact = self.contacts.get(id);
        let is_up = contact.failure.is_none() && contact.responded;
        self.preferred_address(id).filter(|_| is_up)
    }

    /// Returns the address at which this node dials a member, if that is the member's first choice.
    /// Any other address may be an alias.
    pub(crate) fn preferred_address(&self, id: NodeId) -> Option<String> {
        let address = self.address(id)?;
        (self.contacts.get(id).advertises.first() == Some(&address)).then_some(address)
    }

    /// Returns this node's view of a member, for status output.
    pub(crate) fn contact(&self, id: NodeId) -> PeerContact {
        let contact = self.contacts.get(id);
        let own = id == self.node_id();
        PeerContact {
            id,
            address: self.address(id).unwrap_or_default(),
            silent: match own {
                true => Some(Duration::ZERO),
                false => contact.heard.map(|heard| heard.elapsed()),
            },
            failure: contact.failure.filter(|_| !own),
        }
    }

    /// Builds the header of a request to node `to`.
    pub fn header(&self, to: NodeId) -> pb::Header {
        pb::Header {
            cluster_id: self.cluster_id().to_owned(),
            from: self.node_id(),
            to,
        }
    }

    /// Verifies a request's cluster ID and recipient, and returns the sender. A reused address must
    /// not link two clusters or let one node respond in place of another.
    pub(crate) fn check(&self, header: Option<&pb::Header>) -> Result<NodeId, Status> {
        let header = header.ok_or_else(|| Status::invalid_argument("header is missing"))?;
        let ours = self.cluster_id();
        if ours.is_empty() {
            // Evidence that a cluster exists, and that this node must not bootstrap another.
            self.called_without_cluster(header.from, Vec::new());
            return Err(Status::unavailable("this node has no cluster yet"));
        }
        if header.cluster_id != ours {
            return Err(Status::failed_precondition(format!(
                "this node belongs to cluster {ours}, not to {}",
                header.cluster_id
            )));
        }
        if header.to != self.node_id() {
            return Err(Status::failed_precondition(format!(
                "this is node {}, not node {}",
                self.node_id(),
                header.to
            )));
        }
        if header.from == self.node_id() {
            return Err(Status::failed_precondition(
                "the sender has the same node ID as the recipient",
            ));
        }
        self.contacts.heard(header.from);
        Ok(header.from)
    }

    /// Notes a call by a member of some cluster, if this node has no cluster yet.
    pub(crate) fn called_without_cluster(&self, from: NodeId, addresses: Vec<String>) {
        if self.cluster_id().is_empty() && from <= NODE_ID_MAX {
            self.contacts.heard(from);
            self.contacts.record_advertised(from, addresses);
        }
    }

    /// Returns a lazily connected channel to a node, or `None` if it has no usable address.
    pub(crate) fn channel(&self, node: NodeId, class: Class) -> Option<Channel> {
        let address = self.address(node)?;
        let mut channels = self.channels.lock();
        if let Some((known, channel)) = channels.get(&(node, class))
            && *known == address
        {
            return Some(channel.clone());
        }
        let route = self.route(node);
        let lost = Arc::clone(&route.lost);
        let liveness = match class {
            Class::Control => Liveness::Control(lost),
            // No node has a control connection to a gateway.
            _ if node > NODE_ID_MAX => Liveness::Alone,
            _ => Liveness::Data(lost),
        };
        let dialer = Dialer {
            address: address.clone(),
            tls: self.tls.clone(),
            route,
            stream_window: stream_window_bytes(&self.memory),
        };
        let channel = dialer.channel(liveness)?;
        channels.insert((node, class), (address, channel.clone()));
        if class == Class::Control {
            // The stream would stay at the former address.
            self.heartbeats.lock().remove(&node);
        }
        Some(channel)
    }

    /// Returns a channel outside the pool. It takes the detour of the node at that address, if any.
    pub(crate) fn channel_to_address(&self, address: &str) -> Option<Channel> {
        let detour = self.routes().into_iter().find_map(|(node, route)| {
            let detour = route.detour()?;
            (self.address(node)? == address).then_some(detour)
        });
        connect_by(address, &self.tls, detour)
    }

    pub(super) fn route(&self, node: NodeId) -> Arc<Route> {
        let new = || Arc::new(Route::new(Arc::clone(&self.suspicions)));
        Arc::clone(self.routes.lock().entry(node).or_insert_with(new))
    }

    pub(super) fn routes(&self) -> BTreeMap<NodeId, Arc<Route>> {
        self.routes.lock().clone()
    }

    pub(super) fn has_detour(&self, node: NodeId) -> bool {
        let route = self.routes.lock().get(&node).cloned();
        route.is_some_and(|route| route.detour().is_some())
    }

    /// Describes each link that this node avoids with a detour. A node that does not respond on
    /// its detour is omitted, because it may be down.
    pub fn broken_links(&self) -> Vec<String> {
        let describe = |(node, route): (NodeId, Arc<Route>)| {
            let (member, address) = (route.detour()?.member(), self.address(node)?);
            self.contacts.get(node).failure.is_none().then_some(())?;
            Some(format!(
                "this node cannot connect to node {node} at {address}, and reaches it through \
                 node {member}"
            ))
        };
        self.routes().into_iter().filter_map(describe).collect()
    }

    /// Returns a gRPC client that uses [`Self::channel`].
    pub fn client(&self, node: NodeId, class: Class) -> Option<PeerClient<Channel>> {
        self.channel(node, class).map(peer_client)
    }

    /// Like [`Self::client`], but returns an error if the node has no address.
    pub fn try_client(&self, node: NodeId, class: Class) -> Result<PeerClient<Channel>, Status> {
        let unknown = || Status::unavailable(format!("node {node} has no address"));
        self.client(node, class).ok_or_else(unknown)
    }

    /// Forgets the connections to nodes that are neither one of `members` nor a current gateway.
    pub(crate) fn forget_departed(&self, members: &BTreeSet<NodeId>) {
        let mut present = members.clone();
        present.extend(self.gateways().iter().map(|gateway| gateway.id));
        self.channels
            .lock()
            .retain(|(node, _), _| present.contains(node));
        self.routes.lock().retain(|node, _| present.contains(node));
        self.heartbeats
            .lock()
            .retain(|node, _| present.contains(node));
        self.contacts.forget_gateways_except(&present);
    }

    /// Clears the pool. Each connection closes when its last user drops it.
    pub(crate) fn disconnect(&self) {
        self.heartbeats.lock().clear();
        self.channels.lock().clear();
    }
}

#[cfg(test)]
mod tests {
    use tonic::Code;

    use super::*;

    #[test]
    fn only_messages_for_this_cluster_and_node_are_accepted() {
        let peers = Peers::new(2, &[], 1, Memory::of_machine(), MemberTls::default());
        let header = |cluster: &str, from, to| pb::Header {
            cluster_id: cluster.into(),
            from,
            to,
        };
        let code = |header: pb::Header| peers.check(Some(&header)).map_err(|s| s.code());
        assert_eq!(
            code(header("", 1, 2)),
            Err(Code::Unavailable),
            "no cluster yet"
        );
        peers.set_cluster_id("c1".to_owned());
        assert_eq!(code(header("c1", 1, 2)), Ok(1));
        assert_eq!(code(header("c2", 1, 2)), Err(Code::FailedPrecondition));
        assert_eq!(code(header("", 1, 2)), Err(Code::FailedPrecondition));
        assert_eq!(code(header("c1", 1, 3)), Err(Code::FailedPrecondition));
        assert_eq!(code(header("c1", 2, 2)), Err(Code::FailedPrecondition));
        assert_eq!(
            peers.check(None).map_err(|s| s.code()),
            Err(Code::InvalidArgument)
        );
    }
}

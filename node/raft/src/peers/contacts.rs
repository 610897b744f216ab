//! Tracks the reachability and the addresses of other nodes.
//!
//! Every member is probed every few seconds. An unreachable member is logged once a minute.
//!
//! A node that restarts at another address advertises that address. The address is accepted once a
//! node with the expected ID and cluster ID responds there. It is then saved in the data directory.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use parking_lot::Mutex;
use roomcast_platform::edge;
use roomcast_platform::files::replace_json;
use roomcast_platform::tls::MemberTls;
use roomcast_proto::peer as pb;
use roomcast_proto::peer::peer_client::PeerClient;
use roomcast_types::ids::NodeId;
use roomcast_types::limits::NODE_ID_MAX;
use tokio::sync::Notify;
use tokio::time::{Instant, MissedTickBehavior, interval};
use tokio_util::sync::CancellationToken;
use tonic::transport::Channel;
use tonic::{Code, Status};

use super::peers::{Class, Peers, connect_lazily, peer_client};
use super::settings::QUERY_TIMEOUT;

/// The interval between probes of each member.
const PROBE_INTERVAL: Duration = Duration::from_secs(3);
/// The interval between log lines about an unreachable node.
const LOG_INTERVAL: Duration = Duration::from_secs(60);
/// A leader sends many messages per second, so a node that is silent for this long is not leading.
const LEADER_SILENT_MAX: Duration = Duration::from_secs(2);
/// Maximum number of candidate addresses per node.
const CANDIDATES_MAX: usize = 4;
/// Round trips that are kept per node. The shortest one counts, so that a new connection or a busy
/// moment is not reported as a slow link.
const ROUND_TRIP_SAMPLES: usize = 3;
/// Maximum length of a candidate address: a DNS name and a port.
const ADDRESS_BYTES_MAX: usize = 253 + 6;
/// The file that stores the addresses of nodes that have moved.
const FILE_NAME: &str = "addresses.json";

/// A human-readable description of what a starting node is waiting for. Clones share it.
#[derive(Debug, Clone, Default)]
pub struct Waits(Arc<Mutex<String>>);

impl Waits {
    /// Replaces the description.
    pub fn set(&self, what: &str) {
        what.clone_into(&mut self.0.lock());
    }

    /// Returns the description, which is empty if the node is not known to be waiting.
    #[must_use]
    pub fn what(&self) -> String {
        self.0.lock().clone()
    }
}

/// How a starting node presents itself to peers and operators.
///
/// By default, the node is reached at its address in the initial cluster.
#[derive(Debug, Clone, Default)]
pub struct Outside {
    /// The addresses that this node advertises to its peers, in order of preference.
    pub advertised: Vec<String>,
    /// Receives a description of what this node is waiting for.
    pub waits: Waits,
    /// The TLS configuration for peer connections, if any.
    pub tls: Option<MemberTls>,
}

/// This node's view of a cluster member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeerContact {
    /// The member's ID.
    pub id: NodeId,
    /// The `host:port` at which this node reaches the member.
    pub address: String,
    /// Time since the member's last message, or `None` if none has arrived since startup.
    pub silent: Option<Duration>,
    /// Why the last probe failed, or `None` if it did not.
    pub failure: Option<String>,
}

impl PeerContact {
    /// Whether the member is reachable.
    #[must_use]
    pub fn is_up(&self) -> bool {
        self.failure.is_none() && self.silent.is_some()
    }

    /// Describes why the member is unreachable. Returns `None` if the last probe did not fail.
    #[must_use]
    pub fn complaint(&self) -> Option<String> {
        let (id, address, why) = (self.id, &self.address, self.failure.as_ref()?);
        Some(format!("node {id} at {address} does not respond ({why})"))
    }
}

/// The reachability and addresses of the other nodes.
#[derive(Debug, Default)]
pub struct Contacts {
    nodes: Mutex<BTreeMap<NodeId, Contact>>,
    /// Triggers an immediate probe when there is a new candidate address.
    probe_now: Notify,
    /// Whether address hints from other nodes are ignored.
    #[cfg(test)]
    ignores_hints: std::sync::atomic::AtomicBool,
}

#[derive(Debug, Default, Clone)]
struct Contact {
    /// When the node's last request or response arrived.
    heard: Option<Instant>,
    /// Why the last probe failed.
    failure: Option<String>,
    /// The verified address of a node that has moved.
    found: Option<String>,
    /// Candidate addresses, advertised by the node or reported by other nodes.
    candidates: Vec<String>,
    /// The round-trip times of the latest probes, oldest first.
    round_trips: Vec<Duration>,
    /// The addresses that the node advertises.
    advertises: Vec<String>,
    /// Whether the node has responded to any probe since startup.
    responded: bool,
    /// The address at which the node reaches this one.
    dials: Option<String>,
}

impl Contacts {
    /// Records that a message from `node` has arrived.
    pub(crate) fn heard(&self, node: NodeId) {
        self.nodes.lock().entry(node).or_default().heard = Some(Instant::now());
    }

    /// The members of any cluster that were heard within this time, with the addresses that they
    /// advertise. Gateways do not count: they outlive a cluster that is replaced on purpose.
    pub(crate) fn callers(&self, within: Duration) -> Vec<(NodeId, Vec<String>)> {
        let nodes = self.nodes.lock();
        let members = nodes.range(..=NODE_ID_MAX);
        members
            .filter(|(_, contact)| contact.heard.is_some_and(|at| at.elapsed() < within))
            .map(|(id, contact)| (*id, contact.advertises.clone()))
            .collect()
    }

    /// Forgets the gateways that have left. Their IDs are never used again.
    pub(super) fn forget_gateways_except(&self, present: &BTreeSet<NodeId>) {
        let mut nodes = self.nodes.lock();
        nodes.retain(|node, _| *node <= NODE_ID_MAX || present.contains(node));
    }

    /// The addresses at which the responding nodes reach this one.
    pub(crate) fn own_addresses(&self) -> Vec<String> {
        let nodes = self.nodes.lock();
        let up = nodes.values().filter(|contact| contact.failure.is_none());
        up.filter_map(|contact| contact.dials.clone()).collect()
    }

    /// Returns the verified address of a node that has moved.
    pub(crate) fn found(&self, node: NodeId) -> Option<String> {
        self.nodes.lock().get(&node)?.found.clone()
    }

    /// Records the addresses that a node advertises. They are probed if its current address fails.
    pub(crate) fn record_advertised(&self, node: NodeId, mut addresses: Vec<String>) {
        addresses.retain(|address| address.len() <= ADDRESS_BYTES_MAX);
        addresses.truncate(CANDIDATES_MAX);
        let mut nodes = self.nodes.lock();
        let contact = nodes.entry(node).or_default();
        if addresses.is_empty() {
            return;
        }
        contact.advertises.clone_from(&addresses);
        if contact.candidates != addresses {
            contact.candidates = addresses;
            self.probe_now.notify_one();
        }
    }

    /// Records that the membership has a new address for a node. Another first choice that the node
    /// advertised earlier is out of date, and must not get back into the membership.
    pub(super) fn record_move(&self, node: NodeId, address: &str) {
        if let Some(contact) = self.nodes.lock().get_mut(&node)
            && contact.advertises.first().is_some_and(|it| it != address)
        {
            contact.advertises.clear();
        }
    }

    /// Uses only the configured addresses from now on. In tests, each node reaches the others
    /// through its own proxies, and hints would let it bypass a partition.
    #[cfg(test)]
    pub(crate) fn ignore_hints(&self) {
        let ignores = &self.ignores_hints;
        ignores.store(true, std::sync::atomic::Ordering::Relaxed);
        for contact in self.nodes.lock().values_mut() {
            (contact.found, contact.candidates) = (None, Vec::new());
        }
    }

    /// Records the address at which a third node reaches `node`.
    fn record_hint(&self, node: NodeId, address: String) {
        #[cfg(test)]
        if self
            .ignores_hints
            .load(std::sync::atomic::Ordering::Relaxed)
        {
            return;
        }
        let mut nodes = self.nodes.lock();
        let contact = nodes.entry(node).or_default();
        let fits = contact.candidates.len() < CANDIDATES_MAX && address.len() <= ADDRESS_BYTES_MAX;
        if fits && contact.failure.is_some() && !contact.candidates.contains(&address) {
            contact.candidates.push(address);
            self.probe_now.notify_one();
        }
    }

    /// Records the result of a probe.
    fn record_probe(&self, node: NodeId, failure: Option<String>) {
        let mut nodes = self.nodes.lock();
        let contact = nodes.entry(node).or_default();
        if failure.is_none() {
            (contact.heard, contact.responded) = (Some(Instant::now()), true);
        }
        contact.failure = failure;
    }

    /// The round trip to a node that responds, once it has been measured often enough.
    pub fn round_trip(&self, node: NodeId) -> Option<Duration> {
        let contact = self.get(node);
        let is_known = contact.failure.is_none() && contact.round_trips.len() >= 2;
        contact.round_trips.into_iter().min().filter(|_| is_known)
    }

    fn record_round_trip(&self, node: NodeId, round_trip: Duration) {
        let mut nodes = self.nodes.lock();
        let round_trips = &mut nodes.entry(node).or_default().round_trips;
        if round_trips.len() == ROUND_TRIP_SAMPLES {
            round_trips.remove(0);
        }
        round_trips.push(round_trip);
    }

    /// Whether `node` was heard recently enough to be an active leader.
    pub(crate) fn may_lead(&self, node: NodeId) -> bool {
        self.was_heard(node, LEADER_SILENT_MAX)
    }

    /// Whether a message from `node` has arrived within this time.
    pub(crate) fn was_heard(&self, node: NodeId, within: Duration) -> bool {
        let heard = self.get(node).heard;
        heard.is_some_and(|heard| heard.elapsed() < within)
    }

    fn get(&self, node: NodeId) -> Contact {
        self.nodes.lock().get(&node).cloned().unwrap_or_default()
    }

    /// Loads the addresses of moved nodes that an earlier run saved. Blocks.
    pub(crate) fn load(&self, dir: &Path) {
        let text = match std::fs::read_to_string(dir.join(FILE_NAME)) {
            Ok(text) => text,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return,
            Err(error) => return tracing::warn!(%error, "cannot read {FILE_NAME}"),
        };
        let known: Result<BTreeMap<NodeId, String>, _> = serde_json::from_str(&text);
        match known {
            Ok(known) => {
                let mut nodes = self.nodes.lock();
                for (node, address) in known {
                    nodes.entry(node).or_default().found = Some(address);
                }
            }
            // Probing discovers the addresses again.
            Err(error) => tracing::warn!(%error, "ignoring {FILE_NAME} because it is damaged"),
        }
    }

    fn all_found(&self) -> BTreeMap<NodeId, String> {
        let nodes = self.nodes.lock();
        let found = nodes.iter();
        found
            .filter_map(|(node, contact)| Some((*node, contact.found.clone()?)))
            .collect()
    }
}

impl Peers {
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
}

/// A successful response to a probe.
enum ProbeResponse {
    /// The intended node responded; it has checked the request header.
    Verified,
    /// An older version responded. It does not implement the probe, so its ID is unverified.
    Unverified,
}

/// The background task that probes the other members.
pub(crate) struct Prober<Members> {
    pub(crate) peers: Arc<Peers>,
    /// Returns the current members with their addresses from the Raft membership.
    pub(crate) members: Members,
    /// The addresses that this node advertises.
    pub(crate) advertised: Vec<String>,
    /// The directory in which addresses of moved nodes are saved. `None` on a diskless node.
    pub(crate) data_dir: Option<PathBuf>,
}

impl<Members: Fn() -> Vec<(NodeId, String)>> Prober<Members> {
    pub(crate) async fn run(self, stop: CancellationToken) {
        let mut every = interval(PROBE_INTERVAL);
        every.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let (mut logged_at, mut known) = (BTreeMap::new(), BTreeSet::new());
        loop {
            tokio::select! {
                biased;
                () = stop.cancelled() => return,
                _ = every.tick() => {}
                () = self.peers.contacts.probe_now.notified() => {}
            }
            let members = (self.members)().into_iter();
            let mut others: Vec<NodeId> = members
                .map(|(node, address)| {
                    self.peers.learn(node, &address);
                    node
                })
                .collect();
            others.retain(|node| *node != self.peers.node_id());
            let probes = join_all(others.iter().map(|node| self.probe(*node)));
            let Some(moved) = stop.run_until_cancelled(probes).await else {
                return;
            };
            if moved.contains(&true) {
                self.save_addresses().await;
            }
            for node in &others {
                self.report(*node, &mut logged_at);
            }
            // Do not report a removed node as down.
            let others = BTreeSet::from_iter(others);
            for gone in known.difference(&others) {
                roomcast_platform::metrics::peer_up(NodeId::to_string(gone)).set(f64::NAN);
            }
            self.peers.forget_departed(&others);
            known = others;
        }
    }

    /// Probes a node at its current address, then at each candidate. Returns whether it has moved.
    async fn probe(&self, node: NodeId) -> bool {
        let contacts = &self.peers.contacts;
        let client = self.peers.client(node, Class::Control);
        let started = Instant::now();
        let failure = match self.send_probe(node, client).await {
            Ok(_) => {
                contacts.record_round_trip(node, started.elapsed());
                contacts.record_probe(node, None);
                return false;
            }
            Err(failure) => failure,
        };
        let before = self.peers.address(node);
        let mut candidates = contacts.get(node).candidates;
        candidates.extend(self.peers.static_addresses(node));
        for candidate in candidates {
            if Some(&candidate) == before.as_ref() {
                continue;
            }
            let client = connect_lazily(&candidate, self.peers.tls.as_ref()).map(peer_client);
            if let Ok(ProbeResponse::Verified) = self.send_probe(node, client).await {
                tracing::info!(
                    node,
                    before,
                    now = candidate,
                    "a node has moved to a new address"
                );
                let given = self.peers.static_addresses(node);
                let found = (given.first() != Some(&candidate)).then_some(candidate);
                contacts.nodes.lock().entry(node).or_default().found = found;
                contacts.record_probe(node, None);
                return true;
            }
        }
        contacts.record_probe(node, Some(failure));
        false
    }

    /// Sends one probe. The error is a human-readable reason.
    async fn send_probe(
        &self,
        node: NodeId,
        client: Option<PeerClient<Channel>>,
    ) -> Result<ProbeResponse, String> {
        let mut client = client.ok_or("the address is missing or invalid")?;
        let request = pb::ContactRequest {
            header: Some(self.peers.header(node)),
            addresses: self.advertised.clone(),
        };
        let response = tokio::time::timeout(QUERY_TIMEOUT, client.contact(request)).await;
        match response.map_err(|_| "request timed out")? {
            Ok(response) => {
                let contacts = &self.peers.contacts;
                let mut addresses = response.into_inner().addresses;
                let dials = addresses.remove(&self.peers.node_id());
                contacts.nodes.lock().entry(node).or_default().dials = dials;
                for (other, address) in addresses {
                    contacts.record_hint(other, address);
                }
                Ok(ProbeResponse::Verified)
            }
            Err(status) if status.code() == Code::Unimplemented => Ok(ProbeResponse::Unverified),
            Err(status) => Err(root_cause(&status)),
        }
    }

    async fn save_addresses(&self) {
        let Some(dir) = self.data_dir.clone() else {
            return;
        };
        let found = self.peers.contacts.all_found();
        let write = move || replace_json(&dir, FILE_NAME, &found);
        let saved = edge::spawn_blocking(write).await;
        if let Err(error) = saved.map_err(io::Error::other).flatten() {
            tracing::warn!(%error, "cannot save the addresses of moved nodes");
        }
    }

    /// Reports a node's reachability in the metrics and the server log.
    fn report(&self, node: NodeId, logged_at: &mut BTreeMap<NodeId, Instant>) {
        let contact = self.peers.contact(node);
        let up = contact.failure.is_none();
        roomcast_platform::metrics::peer_up(node.to_string()).set(f64::from(u8::from(up)));
        let Some(failure) = contact.failure else {
            if logged_at.remove(&node).is_some() {
                tracing::info!(node, address = contact.address, "a node responds again");
            }
            return;
        };
        let is_due = logged_at
            .get(&node)
            .is_none_or(|at| at.elapsed() >= LOG_INTERVAL);
        if is_due {
            logged_at.insert(node, Instant::now());
            let address = contact.address;
            let what = format!("node {node} at {address} to respond ({failure})");
            tracing::warn!(what, "waiting for");
        }
    }
}

/// Returns the root cause of a gRPC status, which holds the transport's own error message.
pub fn root_cause(status: &Status) -> String {
    let mut error: &dyn std::error::Error = status;
    while let Some(source) = error.source() {
        error = source;
    }
    match std::ptr::eq(
        error as *const _ as *const (),
        status as *const _ as *const (),
    ) {
        true => status.message().to_owned(),
        false => error.to_string(),
    }
}

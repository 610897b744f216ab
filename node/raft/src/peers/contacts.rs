//! Tracks the reachability and the addresses of other nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use roomcast_platform::files::read_json;
use roomcast_platform::tls::MemberTls;
use roomcast_types::ids::NodeId;
use roomcast_types::limits::NODE_ID_MAX;
use tokio::sync::Notify;
use tokio::time::Instant;
use tonic::Status;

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
pub(super) const FILE_NAME: &str = "addresses.json";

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
/// By default, the node is reached at its address in the initial cluster, and only by nodes in
/// the same process.
#[derive(Debug, Clone, Default)]
pub struct Outside {
    /// The addresses that this node advertises to its peers, in order of preference.
    pub advertised: Vec<String>,
    /// Receives a description of what this node is waiting for.
    pub waits: Waits,
    /// The TLS configuration for peer connections.
    pub tls: MemberTls,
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
    pub(super) nodes: Mutex<BTreeMap<NodeId, Contact>>,
    /// Triggers an immediate probe when there is a new candidate address.
    pub(super) probe_now: Notify,
    /// Whether address hints from other nodes are ignored.
    #[cfg(test)]
    ignores_hints: std::sync::atomic::AtomicBool,
}

#[derive(Debug, Default, Clone)]
pub(super) struct Contact {
    /// When the node's last request or response arrived.
    pub(super) heard: Option<Instant>,
    /// Why the last probe failed.
    pub(super) failure: Option<String>,
    /// The verified address of a node that has moved.
    pub(super) found: Option<String>,
    /// Candidate addresses, advertised by the node or reported by other nodes.
    pub(super) candidates: Vec<String>,
    /// The round-trip times of the latest probes, oldest first.
    round_trips: Vec<Duration>,
    /// The addresses that the node advertises.
    pub(super) advertises: Vec<String>,
    /// Whether the node has responded to any probe since startup.
    pub(super) responded: bool,
    /// The address at which the node reaches this one.
    pub(super) dials: Option<String>,
}

impl Contacts {
    /// Records that a message from `node` has arrived.
    pub(crate) fn heard(&self, node: NodeId) {
        self.nodes.lock().entry(node).or_default().heard = Some(Instant::now());
    }

    /// Whether a node has sent a request, or responded to a probe, within this time.
    pub(crate) fn is_heard_within(&self, node: NodeId, time: Duration) -> bool {
        let heard = self.nodes.lock().get(&node).and_then(|it| it.heard);
        heard.is_some_and(|at| at.elapsed() < time)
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

    /// Records the address at which a third node reaches `node`, if this node does not reach it
    /// directly.
    pub(super) fn record_hint(&self, node: NodeId, address: String, has_detour: bool) {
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
        let is_needed = has_detour || contact.failure.is_some();
        if fits && is_needed && !contact.candidates.contains(&address) {
            contact.candidates.push(address);
            self.probe_now.notify_one();
        }
    }

    /// Records the result of a probe.
    pub(super) fn record_probe(&self, node: NodeId, failure: Option<String>) {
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

    pub(super) fn record_round_trip(&self, node: NodeId, round_trip: Duration) {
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

    pub(super) fn get(&self, node: NodeId) -> Contact {
        self.nodes.lock().get(&node).cloned().unwrap_or_default()
    }

    /// Loads the addresses of moved nodes that an earlier run saved. Blocks.
    pub(crate) fn load(&self, dir: &Path) {
        match read_json::<BTreeMap<NodeId, String>>(dir, FILE_NAME) {
            Ok(known) => {
                let mut nodes = self.nodes.lock();
                for (node, address) in known {
                    nodes.entry(node).or_default().found = Some(address);
                }
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            // Probing discovers the addresses again.
            Err(error) => tracing::warn!(%error, "cannot read {FILE_NAME}"),
        }
    }

    pub(super) fn all_found(&self) -> BTreeMap<NodeId, String> {
        let nodes = self.nodes.lock();
        let found = nodes.iter();
        found
            .filter_map(|(node, contact)| Some((*node, contact.found.clone()?)))
            .collect()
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

//! The task that probes the other members.
//!
//! Every member is probed every few seconds. An unreachable member is logged once a minute.
//!
//! A node that restarts at another address advertises that address. The address is accepted once a
//! node with the expected ID and cluster ID responds there. It is then saved in the data directory.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{join, join_all};
use roomcast_platform::files::{DirectoryWrites, SmallFiles};
use roomcast_proto::peer as pb;
use roomcast_proto::peer::peer_client::PeerClient;
use roomcast_types::ids::NodeId;
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;
use tonic::transport::Channel;

use super::contacts::{FILE_NAME, root_cause};
use super::detours;
use super::dial::{connect_lazily, peer_client};
use super::peers::{Class, Peers};
use super::settings::QUERY_TIMEOUT;

/// The interval between probes of each member.
const PROBE_INTERVAL: Duration = Duration::from_secs(3);

/// The interval between log lines about an unreachable node.
const LOG_INTERVAL: Duration = Duration::from_secs(60);

/// The background task that probes the other members.
pub(crate) struct Prober<Members> {
    pub(crate) peers: Arc<Peers>,
    /// Returns the current members with their addresses from the Raft membership.
    pub(crate) members: Members,
    /// The addresses that this node advertises.
    pub(crate) advertised: Vec<String>,
    /// The directory in which addresses of moved nodes are saved. `None` on a diskless node.
    pub(crate) data_dir: Option<(SmallFiles, DirectoryWrites)>,
}

impl<Members: Fn() -> Vec<(NodeId, String)>> Prober<Members> {
    /// Probes the members, and maintains the routes to all nodes.
    pub(crate) async fn run(self, stop: CancellationToken) {
        let routes = stop.run_until_cancelled(detours::run(&self.peers, &self.members));
        join(self.probe_regularly(&stop), routes).await;
    }

    async fn probe_regularly(&self, stop: &CancellationToken) {
        let mut due = Instant::now();
        let (mut logged_at, mut known) = (BTreeMap::new(), BTreeSet::new());
        loop {
            tokio::select! {
                biased;
                () = stop.cancelled() => return,
                () = sleep_until(due) => due = self.peers.cadence.after(PROBE_INTERVAL),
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
    /// A detour must not hide a move, so it does not count as a response at the current address.
    async fn probe(&self, node: NodeId) -> bool {
        let contacts = &self.peers.contacts;
        let client = self.peers.client(node, Class::Control);
        let started = Instant::now();
        let failure = self.send_probe(node, client).await.err();
        let route = self.peers.route(node);
        if failure.is_none() {
            contacts.record_round_trip(node, started.elapsed());
            contacts.record_probe(node, None);
            if route.detour().is_none() {
                return false;
            }
        }
        let before = self.peers.address(node);
        let mut candidates = contacts.get(node).candidates;
        candidates.extend(self.peers.static_addresses(node));
        for candidate in candidates {
            if Some(&candidate) == before.as_ref() {
                continue;
            }
            let client = connect_lazily(&candidate, &self.peers.tls).map(peer_client);
            if self.send_probe(node, client).await.is_ok() {
                tracing::info!(
                    node,
                    before,
                    now = candidate,
                    "a node has moved to a new address"
                );
                let given = self.peers.static_addresses(node);
                let found = (given.first() != Some(&candidate)).then_some(candidate);
                contacts.nodes.lock().entry(node).or_default().found = found;
                detours::change(&self.peers, node, &route, None);
                contacts.record_probe(node, None);
                return true;
            }
        }
        if failure.is_some() {
            contacts.record_probe(node, failure);
        }
        false
    }

    /// Sends one probe, whose header the receiver checks. The error is a human-readable reason.
    async fn send_probe(
        &self,
        node: NodeId,
        client: Option<PeerClient<Channel>>,
    ) -> Result<(), String> {
        let mut client = client.ok_or("the address is missing or invalid")?;
        let request = pb::ContactRequest {
            header: Some(self.peers.header(node)),
            addresses: self.advertised.clone(),
            ..pb::ContactRequest::default()
        };
        let response = tokio::time::timeout(QUERY_TIMEOUT, client.contact(request)).await;
        match response.map_err(|_| "request timed out")? {
            Ok(response) => {
                let contacts = &self.peers.contacts;
                let mut addresses = response.into_inner().addresses;
                let dials = addresses.remove(&self.peers.node_id());
                contacts.nodes.lock().entry(node).or_default().dials = dials;
                for (other, address) in addresses {
                    contacts.record_hint(other, address, self.peers.has_detour(other));
                }
                Ok(())
            }
            Err(status) => Err(root_cause(&status)),
        }
    }

    async fn save_addresses(&self) {
        let Some((files, writes)) = self.data_dir.clone() else {
            return;
        };
        let found = self.peers.contacts.all_found();
        let write = move || files.replace(FILE_NAME, &found);
        if let Err(error) = writes.run(write).await {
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

//! Which of the other nodes answer, and where they are. Every one is asked every few seconds; one
//! that does not answer is named in the log once a minute, for as long as that lasts.
//!
//! A node that comes back at another address says so itself. It is believed once a node of its id
//! and of this cluster answers there; the address is then kept in the data directory.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use parking_lot::Mutex;
use roomcast_proto::peer as pb;
use roomcast_proto::peer::peer_client::PeerClient;
use tokio::sync::Notify;
use tokio::time::{Instant, MissedTickBehavior, interval};
use tokio_util::sync::CancellationToken;
use tonic::transport::Channel;
use tonic::{Code, Status};

use super::peers::{Class, Peers, client_over, connect_lazily};
use super::settings::QUESTION_TIMEOUT;
use roomcast_base::files::replace_json;
use roomcast_base::tls::MemberTls;
use roomcast_core::ids::NodeId;
use roomcast_core::limits::NODE_ID_MAX;

/// How often every other node is asked whether it is there.
const LOOK_EVERY: Duration = Duration::from_secs(3);
/// How often a node that does not answer is named in the log.
const REPEAT_AFTER: Duration = Duration::from_secs(60);
/// A leader is heard many times a second: one that was silent for so long does not lead.
const LEADER_SILENT_MAX: Duration = Duration::from_secs(2);
/// Addresses that are kept of what others say about one node.
const TOLD_MAX: usize = 4;
/// Round trips that are kept per node. The shortest one counts, so that a new connection or a busy
/// moment is not reported as a slow link.
const ROUND_TRIPS_KEPT: usize = 3;
/// Longest such address: a name and a port.
const ADDRESS_BYTES_MAX: usize = 253 + 6;
/// Where the addresses of nodes that have moved are kept.
const FILE_NAME: &str = "addresses.json";

/// What a node that starts waits for, in words for people; clones share it.
#[derive(Debug, Clone, Default)]
pub struct Waits(Arc<Mutex<String>>);

impl Waits {
    /// From now on it waits for this.
    pub fn set(&self, what: &str) {
        what.clone_into(&mut self.0.lock());
    }

    /// What it waits for; empty while nothing is known to be missing.
    #[must_use]
    pub fn what(&self) -> String {
        self.0.lock().clone()
    }
}

/// What of a node is seen from outside while it starts. By default it is found where the initial
/// cluster has it.
#[derive(Debug, Clone, Default)]
pub struct Outside {
    /// Where the others may find this node, best first: they are told, in case it has moved.
    pub advertised: Vec<String>,
    /// Told what this node waits for.
    pub waits: Waits,
    /// What secures its connections with the others, if anything does.
    pub tls: Option<MemberTls>,
}

/// A node of the cluster as this one sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeerContact {
    /// Its id.
    pub id: NodeId,
    /// Where this node reaches it, `host:port`.
    pub address: String,
    /// Time since it was last heard; `None`: not since this node started.
    pub silent: Option<Duration>,
    /// Why it does not answer; `None`: it does.
    pub failure: Option<String>,
}

impl PeerContact {
    /// It answers.
    #[must_use]
    pub fn is_up(&self) -> bool {
        self.failure.is_none() && self.silent.is_some()
    }

    /// What is wrong with it, for people; `None` while it answers.
    #[must_use]
    pub fn complaint(&self) -> Option<String> {
        let (id, address, why) = (self.id, &self.address, self.failure.as_ref()?);
        Some(format!("node {id} at {address} does not answer ({why})"))
    }
}

/// What is known of the other nodes.
#[derive(Debug, Default)]
pub struct Contacts {
    nodes: Mutex<BTreeMap<NodeId, Contact>>,
    /// Told when an address is worth a look at once.
    news: Notify,
    /// Whether others' words about where nodes are count for nothing.
    #[cfg(test)]
    ignores_hints: std::sync::atomic::AtomicBool,
}

#[derive(Debug, Default, Clone)]
struct Contact {
    /// When a message or an answer of it came last.
    heard: Option<Instant>,
    /// Why it did not answer the last question.
    failure: Option<String>,
    /// Where it was found after it had moved.
    found: Option<String>,
    /// Where it may be, as it says itself, or others do.
    told: Vec<String>,
    /// The durations of its last responses to the contact check, oldest first.
    round_trips: Vec<Duration>,
    /// Where it says itself that it is.
    advertises: Vec<String>,
    /// Whether it has ever responded to the contact check of this run.
    responded: bool,
    /// The address that it has for this node.
    dials: Option<String>,
}

impl Contacts {
    /// A message of a node has come.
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

    /// The addresses at which the responding nodes reach this one.
    pub(crate) fn own_addresses(&self) -> Vec<String> {
        let nodes = self.nodes.lock();
        let up = nodes.values().filter(|contact| contact.failure.is_none());
        up.filter_map(|contact| contact.dials.clone()).collect()
    }

    /// Where a node was found after it had moved.
    pub(crate) fn found(&self, node: NodeId) -> Option<String> {
        self.nodes.lock().get(&node)?.found.clone()
    }

    /// A node says where it is. It is asked there when it does not answer where it was.
    pub(crate) fn told(&self, node: NodeId, mut addresses: Vec<String>) {
        addresses.retain(|address| address.len() <= ADDRESS_BYTES_MAX);
        addresses.truncate(TOLD_MAX);
        let mut nodes = self.nodes.lock();
        let contact = nodes.entry(node).or_default();
        if addresses.is_empty() {
            return;
        }
        contact.advertises.clone_from(&addresses);
        if contact.told != addresses {
            contact.told = addresses;
            self.news.notify_one();
        }
    }

    /// From now on nodes are where this one was told at its start: in tests each reaches the
    /// others over links of its own, and what others say would lead it around a cut.
    #[cfg(test)]
    pub(crate) fn ignore_hints(&self) {
        let ignores = &self.ignores_hints;
        ignores.store(true, std::sync::atomic::Ordering::Relaxed);
        for contact in self.nodes.lock().values_mut() {
            (contact.found, contact.told) = (None, Vec::new());
        }
    }

    /// Another node says where it reaches this one.
    fn hinted(&self, node: NodeId, address: String) {
        #[cfg(test)]
        if self
            .ignores_hints
            .load(std::sync::atomic::Ordering::Relaxed)
        {
            return;
        }
        let mut nodes = self.nodes.lock();
        let contact = nodes.entry(node).or_default();
        let fits = contact.told.len() < TOLD_MAX && address.len() <= ADDRESS_BYTES_MAX;
        if fits && contact.failure.is_some() && !contact.told.contains(&address) {
            contact.told.push(address);
            self.news.notify_one();
        }
    }

    /// What a question to a node came to.
    fn asked(&self, node: NodeId, failure: Option<String>) {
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

    fn measured(&self, node: NodeId, round_trip: Duration) {
        let mut nodes = self.nodes.lock();
        let round_trips = &mut nodes.entry(node).or_default().round_trips;
        if round_trips.len() == ROUND_TRIPS_KEPT {
            round_trips.remove(0);
        }
        round_trips.push(round_trip);
    }

    /// Whether a node that is said to lead is heard as a leader is.
    pub(crate) fn may_lead(&self, node: NodeId) -> bool {
        let heard = self.get(node).heard;
        heard.is_some_and(|heard| heard.elapsed() < LEADER_SILENT_MAX)
    }

    fn get(&self, node: NodeId) -> Contact {
        self.nodes.lock().get(&node).cloned().unwrap_or_default()
    }

    /// The nodes that were found elsewhere in an earlier life of this one. Blocks.
    pub(crate) fn load(&self, dir: &Path) {
        let text = match std::fs::read_to_string(dir.join(FILE_NAME)) {
            Ok(text) => text,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return,
            Err(error) => return tracing::warn!(%error, "{FILE_NAME} is not readable"),
        };
        let known: Result<BTreeMap<NodeId, String>, _> = serde_json::from_str(&text);
        match known {
            Ok(known) => {
                let mut nodes = self.nodes.lock();
                for (node, address) in known {
                    nodes.entry(node).or_default().found = Some(address);
                }
            }
            // They are found again.
            Err(error) => tracing::warn!(%error, "{FILE_NAME} is damaged and not used"),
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
        let address = self.address(id)?;
        (is_up && contact.advertises.first() == Some(&address)).then_some(address)
    }

    /// A node of the cluster, for people.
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

/// Who answered.
enum Answer {
    /// The node that was meant: it has checked the question's header.
    Named,
    /// A node of an earlier version, without saying which.
    Unnamed,
}

/// Asks the other nodes, as long as this one lives.
pub(crate) struct Watch<Members> {
    pub(crate) peers: Arc<Peers>,
    /// The members, and where the log has them, as of now.
    pub(crate) members: Members,
    /// Where this node says that it is.
    pub(crate) advertised: Vec<String>,
    /// Where the addresses of nodes that have moved are kept, if this node keeps anything.
    pub(crate) data_dir: Option<PathBuf>,
}

impl<Members: Fn() -> Vec<(NodeId, String)>> Watch<Members> {
    pub(crate) async fn run(self, stop: CancellationToken) {
        let mut every = interval(LOOK_EVERY);
        every.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let (mut said, mut known) = (BTreeMap::new(), BTreeSet::new());
        loop {
            tokio::select! {
                biased;
                () = stop.cancelled() => return,
                _ = every.tick() => {}
                () = self.peers.contacts.news.notified() => {}
            }
            let members = (self.members)().into_iter();
            let mut others: Vec<NodeId> = members
                .map(|(node, address)| {
                    self.peers.learn(node, &address);
                    node
                })
                .collect();
            others.retain(|node| *node != self.peers.node_id());
            let looks = join_all(others.iter().map(|node| self.look(*node)));
            let Some(moved) = stop.run_until_cancelled(looks).await else {
                return;
            };
            if moved.contains(&true) {
                self.keep().await;
            }
            for node in &others {
                self.tell(*node, &mut said);
            }
            // A node that was let go is not down.
            let others = BTreeSet::from_iter(others);
            for gone in known.difference(&others) {
                roomcast_base::metrics::peer_up(NodeId::to_string(gone)).set(f64::NAN);
            }
            known = others;
        }
    }

    /// Asks a node where it was last, then wherever else it may be; whether it has moved.
    async fn look(&self, node: NodeId) -> bool {
        let contacts = &self.peers.contacts;
        let client = self.peers.client(node, Class::Control);
        let asked = Instant::now();
        let failure = match self.ask(node, client).await {
            Ok(_) => {
                contacts.measured(node, asked.elapsed());
                contacts.asked(node, None);
                return false;
            }
            Err(failure) => failure,
        };
        let before = self.peers.address(node);
        let mut places = contacts.get(node).told;
        places.extend(self.peers.given_addresses(node));
        for place in places {
            if Some(&place) == before.as_ref() {
                continue;
            }
            let client = connect_lazily(&place, self.peers.tls.as_ref()).map(client_over);
            if let Ok(Answer::Named) = self.ask(node, client).await {
                tracing::info!(node, before, now = place, "a node has moved");
                let given = self.peers.given_addresses(node);
                let found = (given.first() != Some(&place)).then_some(place);
                contacts.nodes.lock().entry(node).or_default().found = found;
                contacts.asked(node, None);
                return true;
            }
        }
        contacts.asked(node, Some(failure));
        false
    }

    /// What answers there, if it may be this node; else why not, for people.
    async fn ask(
        &self,
        node: NodeId,
        client: Option<PeerClient<Channel>>,
    ) -> Result<Answer, String> {
        let mut client = client.ok_or("its address is not usable")?;
        let request = pb::ContactRequest {
            header: Some(self.peers.header(node)),
            addresses: self.advertised.clone(),
        };
        let answer = tokio::time::timeout(QUESTION_TIMEOUT, client.contact(request)).await;
        match answer.map_err(|_| "no answer in time")? {
            Ok(answer) => {
                let contacts = &self.peers.contacts;
                let mut addresses = answer.into_inner().addresses;
                let dials = addresses.remove(&self.peers.node_id());
                contacts.nodes.lock().entry(node).or_default().dials = dials;
                for (other, address) in addresses {
                    contacts.hinted(other, address);
                }
                Ok(Answer::Named)
            }
            Err(status) if status.code() == Code::Unimplemented => Ok(Answer::Unnamed),
            Err(status) => Err(innermost(&status)),
        }
    }

    async fn keep(&self) {
        let Some(dir) = self.data_dir.clone() else {
            return;
        };
        let found = self.peers.contacts.all_found();
        let write = move || replace_json(&dir, FILE_NAME, &found);
        let kept = tokio::task::spawn_blocking(write).await;
        if let Err(error) = kept.map_err(io::Error::other).flatten() {
            tracing::warn!(%error, "where nodes have moved is not kept");
        }
    }

    /// Tells metrics and the log whether a node answers.
    fn tell(&self, node: NodeId, said: &mut BTreeMap<NodeId, Instant>) {
        let contact = self.peers.contact(node);
        let up = contact.failure.is_none();
        roomcast_base::metrics::peer_up(node.to_string()).set(f64::from(u8::from(up)));
        let Some(failure) = contact.failure else {
            if said.remove(&node).is_some() {
                tracing::info!(node, address = contact.address, "a node answers again");
            }
            return;
        };
        let is_due = said
            .get(&node)
            .is_none_or(|at| at.elapsed() >= REPEAT_AFTER);
        if is_due {
            said.insert(node, Instant::now());
            let address = contact.address;
            let what = format!("node {node} at {address} to answer ({failure})");
            tracing::warn!(what, "waiting for");
        }
    }
}

/// The transport's own words are in the cause.
pub fn innermost(status: &Status) -> String {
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

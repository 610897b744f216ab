//! The deployment: which nodes exist, their configuration, and the supervisor that restarts them.

use std::cell::{Cell, RefCell};
use std::net::{IpAddr, Ipv4Addr};
use std::rc::Rc;
use std::time::Duration;

use roomcast::{ServeConfig, Server};
use roomcast_platform::logging::with_causes;
use roomcast_platform::tls::ClusterSecret;
use tokio::signal::unix::SignalKind;
use tokio::sync::RwLock;

use crate::plan::{NEWEST_FEATURE_LEVEL, Setup};
use crate::world::disk::{Disk, Image, Trap};
use crate::world::process::{End, Process};
use crate::world::{self, clock, fail, note};
use crate::{backend, connect_handler};

/// These addresses are private, like a load balancer's. Otherwise all clients would be one user.
pub(crate) const CLIENTS: IpAddr = IpAddr::V4(Ipv4Addr::new(10, 0, 0, 200));
pub(crate) const OPERATOR: IpAddr = IpAddr::V4(Ipv4Addr::new(10, 0, 0, 201));
/// The time after which the supervisor restarts a process that has ended by itself.
const RESTART_AFTER: Duration = Duration::from_secs(1);
pub(crate) const DISK_RESERVE_BYTES: u64 = 16 << 20;
/// It encrypts the document. Simulated connections have no TLS.
pub(crate) const SECRET: &str = "secret-of-the-simulated-cluster-0123456789";

/// The only member of the cell that a split creates. Its log is not the cluster's.
pub(crate) const SPLIT_OFF_NODE: &str = "node Z";

pub(crate) type Flags = Vec<(&'static str, String)>;

/// A place for a process. Its address, disk and ID can change.
pub(crate) struct Node {
    pub(crate) name: String,
    pub(crate) host: Cell<IpAddr>,
    /// `None` for a gateway.
    pub(crate) disk: RefCell<Option<Rc<Disk>>>,
    /// The ID in the configuration or, with seeds, the last one that the node has reported.
    pub(crate) id: Cell<u64>,
    /// The supervisor starts the node unless this is above zero.
    pub(crate) holds: Cell<u32>,
    /// Whether the node has been ready since it got its disk.
    pub(crate) is_settled: Cell<bool>,
    /// Whether an operator works on this node.
    pub(crate) is_busy: Cell<bool>,
    /// Whether the node may end or refuse to start, because of what the operator does to it.
    pub(crate) may_end: Cell<bool>,
    /// Whether the load balancer sends no clients here.
    pub(crate) is_hidden: Cell<bool>,
    /// Whether this is a sole founder whose configuration names no other node.
    pub(crate) knows_no_peers: Cell<bool>,
    pub(crate) feature_level: Cell<u64>,
    pub(crate) copy: RefCell<Option<DiskCopy>>,
    /// A trap for the disk during the next start.
    pub(crate) start_trap: RefCell<Option<(u64, Trap)>>,
    pub(crate) last_end: RefCell<Option<End>>,
    process: RefCell<Option<Rc<Process>>>,
    start_at: Cell<Duration>,
    /// The configuration of the last start.
    flags: RefCell<Flags>,
}

#[derive(Clone)]
pub(crate) struct DiskCopy {
    pub(crate) image: Image,
    /// Whether it is from a time with a single voter.
    pub(crate) is_of_sole_voter: bool,
    pub(crate) is_of_running_node: bool,
}

pub(crate) struct Cluster {
    pub(crate) setup: &'static Setup,
    pub(crate) nodes: RefCell<Vec<Rc<Node>>>,
    /// The addresses of the nodes that bootstrapped or restored the cluster.
    pub(crate) founders: RefCell<Vec<IpAddr>>,
    /// The addresses that nodes have left.
    pub(crate) vacant_hosts: RefCell<Vec<IpAddr>>,
    pub(crate) feature_level: Cell<u64>,
    pub(crate) rules: Cell<backend::Rules>,
    /// When the members were last restored.
    pub(crate) restored_at: Cell<Option<Duration>>,
    /// Each fault holds a read lock. The manual allows some operations only without faults.
    pub(crate) faults: RwLock<()>,
    pub(crate) active_faults: Cell<u32>,
    pub(crate) last_fault: Cell<Duration>,
    node_count: Cell<u32>,
    host_count: Cell<u8>,
}

impl Node {
    pub(crate) fn is_member(&self) -> bool {
        self.disk.borrow().is_some()
    }

    pub(crate) fn disk(&self) -> Option<Rc<Disk>> {
        self.disk.borrow().clone()
    }

    pub(crate) fn process(&self) -> Option<Rc<Process>> {
        self.process.borrow().clone()
    }

    pub(crate) fn peer_address(&self) -> String {
        format!("{}:5000", self.host.get())
    }

    pub(crate) fn end(&self, end: End) {
        self.process()
            .into_iter()
            .for_each(|process| process.end(end.clone()));
    }

    pub(crate) fn signal(&self, kind: SignalKind) {
        self.process()
            .into_iter()
            .for_each(|process| process.signal(kind));
    }

    /// Keeps the supervisor from starting the node, until the result is dropped.
    pub(crate) fn hold(self: &Rc<Self>) -> Hold {
        self.holds.update(|holds| holds + 1);
        Hold(Rc::clone(self))
    }

    /// Checks that a process had a reason to end.
    fn ended(&self, process: &Process, end: End, cluster: &Cluster) {
        let is_old_gateway =
            !self.is_member() && cluster.restored_at.get() >= Some(process.started_at);
        let is_expected = self.may_end.get() && !matches!(end, End::Exited(_));
        // Only a start repairs an entry that is damaged before it is applied and has no copy.
        let is_damaged = self.disk().is_some_and(|it| it.damaged_file().is_some());
        let needs_start = is_damaged && process.last_error.borrow().contains("damaged");
        let needs_start = needs_start
            && match end {
                End::Exited(_) => true,
                // A start reads the log once to repair it, and again to apply it.
                End::Refused(_) => process.was_damaged.get(),
                _ => false,
            };
        let is_excused =
            process.had_disk_error.get() || needs_start || is_expected || is_old_gateway;
        let name = &self.name;
        let complaint = match &end {
            End::Killed | End::PowerLost => None,
            End::Stopped => Some(format!("{name} has shut down")),
            End::Refused(reason) => Some(format!("{name} refuses to start: {reason}")),
            End::Exited(code) => Some(format!(
                "{name} exits with {code}: {}",
                process.last_error.borrow()
            )),
        };
        if let Some(complaint) = complaint {
            self.start_at.set(clock::now() + RESTART_AFTER);
            match is_excused {
                true => note(complaint),
                false => fail("nodes keep running", complaint),
            }
        }
        self.last_end.replace(Some(end));
    }
}

pub(crate) struct Hold(Rc<Node>);

impl Drop for Hold {
    fn drop(&mut self) {
        self.0.holds.update(|holds| holds - 1);
    }
}

impl Cluster {
    fn without_nodes(setup: &'static Setup) -> Self {
        Self {
            setup,
            nodes: RefCell::default(),
            founders: RefCell::default(),
            vacant_hosts: RefCell::default(),
            feature_level: Cell::new(setup.feature_level),
            rules: Cell::default(),
            restored_at: Cell::default(),
            faults: RwLock::default(),
            active_faults: Cell::default(),
            last_fault: Cell::default(),
            node_count: Cell::default(),
            host_count: Cell::default(),
        }
    }

    pub(crate) fn new(setup: &'static Setup) -> Self {
        let cluster = Self::without_nodes(setup);
        for id in 1..=setup.founders as u64 {
            let node = cluster.add(cluster.new_host(), Some(Disk::new()), id);
            node.knows_no_peers
                .set(setup.founders == 1 && setup.founder_keeps_config);
            cluster.founders.borrow_mut().push(node.host.get());
        }
        for _ in 0..setup.gateways {
            cluster.add(cluster.new_host(), None, 0);
        }
        cluster
    }

    /// Returns another cluster with the same setup. Its only member, node Z, has this disk.
    pub(crate) fn split_off(&self, host: IpAddr, disk: Rc<Disk>) -> Self {
        let cell = Self::without_nodes(self.setup);
        cell.node_count.set(25);
        assert_eq!(cell.add(host, Some(disk), 1).name, SPLIT_OFF_NODE);
        cell.founders.borrow_mut().push(host);
        cell
    }

    pub(crate) fn new_host(&self) -> IpAddr {
        self.host_count.update(|count| count + 1);
        Ipv4Addr::new(192, 0, 2, self.host_count.get()).into()
    }

    /// Adds a node, which the supervisor starts after the current tick.
    pub(crate) fn add(&self, host: IpAddr, disk: Option<Rc<Disk>>, id: u64) -> Rc<Node> {
        self.node_count.update(|count| count + 1);
        let kind = if disk.is_some() { "node" } else { "gateway" };
        let node = Rc::new(Node {
            name: format!(
                "{kind} {}",
                char::from(b'A' + (self.node_count.get() - 1) as u8)
            ),
            host: Cell::new(host),
            disk: RefCell::new(disk),
            id: Cell::new(id),
            holds: Cell::default(),
            is_settled: Cell::default(),
            is_busy: Cell::default(),
            may_end: Cell::default(),
            is_hidden: Cell::default(),
            knows_no_peers: Cell::default(),
            feature_level: self.feature_level.clone(),
            copy: RefCell::default(),
            start_trap: RefCell::default(),
            last_end: RefCell::default(),
            process: RefCell::default(),
            start_at: Cell::default(),
            flags: RefCell::default(),
        });
        self.nodes.borrow_mut().push(Rc::clone(&node));
        node
    }

    /// Forgets a node that has no process.
    pub(crate) fn retire(&self, node: &Rc<Node>) {
        self.nodes
            .borrow_mut()
            .retain(|other| !Rc::ptr_eq(other, node));
    }

    pub(crate) fn nodes(&self) -> Vec<Rc<Node>> {
        self.nodes.borrow().clone()
    }

    /// Whether a node has not been retired.
    pub(crate) fn contains(&self, node: &Rc<Node>) -> bool {
        self.nodes.borrow().iter().any(|it| Rc::ptr_eq(it, node))
    }

    pub(crate) fn hosts(&self) -> Vec<IpAddr> {
        self.nodes().iter().map(|node| node.host.get()).collect()
    }

    pub(crate) fn members(&self) -> Vec<Rc<Node>> {
        self.nodes()
            .into_iter()
            .filter(|node| node.is_member())
            .collect()
    }

    pub(crate) fn running(&self) -> Vec<Rc<Node>> {
        self.nodes()
            .into_iter()
            .filter(|node| node.process().is_some())
            .collect()
    }

    /// Starts the nodes that should run. Called after every tick.
    pub(crate) fn supervise(&self) {
        for node in self.nodes() {
            if let Some(process) = node.process() {
                if let Some(end) = process.ended() {
                    node.process.take();
                    node.ended(&process, end, self);
                }
            } else if node.holds.get() == 0 && node.start_at.get() <= clock::now() {
                self.start(&node);
            }
        }
    }

    fn start(&self, node: &Node) {
        self.write_config(node);
        if let (Some(disk), Some((calls, trap))) = (node.disk(), node.start_trap.take()) {
            disk.arm(calls, trap);
        }
        let place = (node.name.clone(), node.host.get());
        let has_handler = connect_handler::is_used(self.setup);
        let main = Box::pin(serve(node.flags.borrow().clone(), has_handler));
        let process = Process::start(place, node.disk(), node.feature_level.get(), main);
        node.process.replace(Some(process));
    }

    /// Brings a node's configuration up to date.
    fn write_config(&self, node: &Node) {
        let mut flags = self.identity_flags(node);
        flags.extend(fixed_flags(self.setup));
        if node.feature_level.get() < NEWEST_FEATURE_LEVEL {
            flags.push(("feature-level-max", node.feature_level.get().to_string()));
        }
        if node.is_member() {
            flags.extend([
                ("groups", self.setup.groups.to_string()),
                ("disk-reserve-bytes", DISK_RESERVE_BYTES.to_string()),
                (
                    "test-snapshot-entries",
                    self.setup.snapshot_every_entries.to_string(),
                ),
            ]);
        }
        node.flags.replace(flags);
    }

    /// Whether a node's configuration has the address of another member that has joined.
    pub(crate) fn knows_a_member(&self, node: &Node) -> bool {
        let flags = node.flags.borrow();
        let is_listed = |address: &str| flags.iter().any(|(_, value)| value.contains(address));
        let mut others = self.members();
        others.retain(|member| member.name != node.name && member.is_settled.get());
        others.iter().any(|it| is_listed(&it.peer_address()))
    }

    /// In development mode, such a member creates its cluster, and applies an empty document if it
    /// has none.
    pub(crate) fn has_lone_member(&self) -> bool {
        self.members().len() == 1
    }

    /// The flags that say which node this is, and where the others are.
    pub(crate) fn identity_flags(&self, node: &Node) -> Flags {
        let mut members = self.members();
        members.retain(|it| !node.knows_no_peers.get() || it.name == node.name);
        let mut flags = vec![("peer-addr", "0.0.0.0:5000".to_owned())];
        flags.push(("advertise-peer", node.peer_address()));
        let addresses = members.iter().map(|member| member.peer_address());
        let Some(disk) = node.disk() else {
            flags.push(("role", "gateway".to_owned()));
            flags.push(("seeds", addresses.collect::<Vec<_>>().join(",")));
            return flags;
        };
        flags.push(("data-dir", format!("{}/data", disk.root.display())));
        if self.setup.uses_seeds {
            let founders = self.founders.borrow();
            let mut seeds: Vec<_> = founders.iter().map(|host| format!("{host}:5000")).collect();
            let others: Vec<_> = addresses
                .filter(|address| !seeds.contains(address))
                .collect();
            seeds.extend(others);
            flags.push(("seeds", seeds.join(",")));
            flags.push(("bootstrap-expect", founders.len().to_string()));
        } else {
            let entries = members
                .iter()
                .map(|it| format!("{}={}", it.id.get(), it.peer_address()));
            flags.push(("initial-cluster", entries.collect::<Vec<_>>().join(",")));
            flags.push(("node-id", node.id.get().to_string()));
        }
        flags
    }

    /// The node to which the load balancer sends the next request.
    pub(crate) fn balance(&self) -> Option<IpAddr> {
        let mut nodes = self.running();
        nodes.retain(|node| !node.is_hidden.get());
        world::pick(&nodes).map(|node| node.host.get())
    }
}

pub(crate) fn secret() -> ClusterSecret {
    SECRET.parse().expect("the secret is valid")
}

fn fixed_flags(setup: &Setup) -> Flags {
    let outbox_frames = setup.outbox_frames.to_string();
    let write_interval = format!("{}ms", setup.write_interval_ms);
    let flags = [
        ("mode", "development"),
        ("client-addr", "0.0.0.0:3000"),
        ("api-addr", "0.0.0.0:4000"),
        ("secret", SECRET),
        ("ping-interval-ms", "1500"),
        ("ping-timeout-ms", "10000"),
        ("http-idle-timeout", "20s"),
        ("test-outbox-frames", &outbox_frames),
        ("write-interval", &write_interval),
    ];
    flags.map(|(name, value)| (name, value.to_owned())).into()
}

/// What `roomcast serve` does.
async fn serve(flags: Flags, has_handler: bool) -> End {
    let server = match ServeConfig::from_settings(flags) {
        Ok(config) => Server::builder(config).without_log(),
        Err(errors) => return End::Refused(errors.to_string()),
    };
    let server = match has_handler {
        true => server.namespace(connect_handler::NAMESPACE, connect_handler::namespace()),
        false => server,
    };
    match server.run().await {
        Ok(()) => End::Stopped,
        Err(error) => End::Refused(with_causes(&error)),
    }
}

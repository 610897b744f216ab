//! Starts consensus, the groups and the background tasks.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use roomcast_platform::edge::{self, TcpListener};
use roomcast_platform::limiter::table;
use roomcast_platform::memory::Memory;
use roomcast_platform::opaque::Opaque;
use roomcast_proto::command::Settings;
use roomcast_proto::socketio::Parser;
use roomcast_raft::peers::{Outside, PeerHandler};
use roomcast_raft::{Config, Consensus, StartError, StateMachine};
use roomcast_state::ExpiredSession;
use roomcast_types::ids::{Entropy, GroupId};
use roomcast_types::limits;
use tokio::sync::mpsc;

use super::dispatcher::PeerDispatcher;
use super::{Cluster, ClusterParts};
use crate::fanout::ack_memory::AckPools;
use crate::fanout::expiries::Expiries;
use crate::fanout::requests::Requests;
use crate::group::{Group, GroupSetup};
use crate::local::LocalGroups;
use crate::peers::gateways::GatewayDirectory;
use crate::peers::members::MembershipChanger;
use crate::peers::relay::Relay;
use crate::peers::server_events::ServerEvents;
use crate::propose::submissions::WriteMemory;
use crate::propose::window::Window;
use crate::replica::document::DocumentLoader;
use crate::replica::updates::UpdateBudget;
use crate::replica::{Applied, Replica};
use crate::tasks::digest::Digests;
use crate::tasks::erasure::Erasures;
use crate::tasks::{backfill, document, expiries, leaders, migration, renewal, retention};

/// The parameters of [`Cluster::join`].
#[derive(Debug)]
pub struct Startup {
    /// The consensus configuration: addresses, disks and timeouts.
    pub consensus: Config,
    /// This node's memory.
    pub memory: Arc<Memory>,
    /// The listener of the peer port.
    pub peer: TcpListener,
    /// The number of applied entries after which a group takes a snapshot.
    pub snapshot_every_entries: u64,
    /// The settings of a group that this node bootstraps, until the first document replaces them.
    pub settings: Settings,
    /// Receives each version of the document.
    pub loader: Option<Arc<dyn DocumentLoader>>,
    /// The advertised addresses, TLS, and the report of what startup waits for.
    pub outside: Outside,
    /// The highest feature level that this node agrees to.
    pub supported_level: u32,
    /// The packet encoding that this node's clients use.
    pub parser: Parser,
    /// The node's only source of random numbers.
    pub entropy: Entropy,
}

/// Creates the replicas of a node's groups, and keeps each with the queue of its effects.
struct NewReplicas {
    is_gateway: bool,
    memory: Arc<Memory>,
    budget: Arc<UpdateBudget>,
    restoring: Arc<tokio::sync::Mutex<()>>,
    loader: Option<Arc<dyn DocumentLoader>>,
    created: Mutex<Vec<(Arc<Replica>, mpsc::Receiver<Applied>)>>,
}

impl NewReplicas {
    fn new(start: &Startup) -> Self {
        Self {
            is_gateway: start.consensus.is_gateway,
            memory: Arc::clone(&start.memory),
            budget: UpdateBudget::new(start.memory.gateway_update_bytes()),
            restoring: Arc::default(),
            loader: start.loader.clone(),
            created: Mutex::default(),
        }
    }

    fn create(&self, group: GroupId) -> Arc<dyn StateMachine> {
        let (effects, applied) = mpsc::channel(limits::EFFECTS_MAX);
        let loader = self.loader.clone().filter(|_| group == 0);
        let mut replica = Replica::new(group, effects).loading_with(loader);
        if self.is_gateway {
            replica = replica.on_gateway(&self.memory);
        }
        let replica = replica.within(&self.budget).restoring_in(&self.restoring);
        let replica = Arc::new(replica.queuing(self.memory.effects_bytes()));
        self.created.lock().push((Arc::clone(&replica), applied));
        replica
    }
}

impl Cluster {
    /// Starts consensus and every group. Returns once this node has joined a cluster.
    ///
    /// The future is boxed, so that it is compiled here and not again in each calling crate.
    ///
    /// # Errors
    /// If bootstrap fails, or the data directory or peer port is unusable.
    #[inline(never)]
    pub fn join(start: Startup) -> BoxFuture<'static, Result<Arc<Self>, StartError>> {
        Box::pin(Self::start_parts(start))
    }

    async fn start_parts(start: Startup) -> Result<Arc<Self>, StartError> {
        let (new_replicas, memory) = (NewReplicas::new(&start), Arc::clone(&start.memory));
        let window = Window::new(&start.consensus.timings, memory.log_queue_bytes() / 2);
        let machine = |group| new_replicas.create(group);
        let peers = Arc::default();
        let handler: Arc<dyn PeerHandler> = Arc::<PeerDispatcher>::clone(&peers);
        let (config, peer, outside) = (start.consensus, start.peer, start.outside);
        let address = outside.advertised.first().cloned();
        let consensus =
            Consensus::start(start.memory, config, outside, peer, &machine, handler).await?;
        let (created, node) = (new_replicas.created.into_inner(), consensus.node_id());
        let replicas = Vec::from_iter(created.iter().map(|(replica, _)| Arc::clone(replica)));
        let gateways = GatewayDirectory(replicas.clone());
        consensus.peers().set_directory(Arc::new(gateways));
        let requests = Arc::new(socket_requests(&consensus, start.entropy.bits64()));
        let server_events = Arc::new(ServerEvents::new(node, start.entropy.bits64()));
        let (expiries, expired) = Expiries::new();
        let setup = GroupSetup {
            expiries,
            supported_level: start.supported_level,
            node,
            address: address
                .filter(|_| new_replicas.is_gateway)
                .unwrap_or_default(),
            replicas: replicas.into(),
            window,
            writes: WriteMemory::of(&memory),
            consensus: consensus.clone(),
            settings: start.settings,
            parser: start.parser,
            entropy: start.entropy.clone(),
            requests: Arc::clone(&requests),
        };
        let groups: Vec<_> = std::iter::zip(created, 0..)
            .map(|((replica, applied), id)| Group::start(&setup, id, replica, applied))
            .collect();
        let local = Arc::new(LocalGroups {
            consensus,
            groups,
            supported_level: start.supported_level,
        });
        let parts = Opaque::new(ClusterParts {
            digests: Digests::new(local.groups.len()),
            scanning: Arc::default(),
            listings: table::LISTINGS.limiter(),
            fence_changes: table::FENCE_CHANGES.limiter(),
            relay: Relay::new(local.consensus.clone()),
            membership: MembershipChanger::new(Arc::clone(&local), start.entropy.clone()),
            local,
            parser: start.parser,
            entropy: start.entropy,
            requests,
            server_events,
            peers: Arc::clone(&peers),
            calls: table::CALLS_PER_USER.limiter(),
            history_reads: table::HISTORY_READS_PER_USER.limiter(),
            stream_slots: table::STREAMS.limiter_from(memory.connections.capacity()),
            leaders: Arc::default(),
            pinned: Arc::default(),
        });
        let cluster = Arc::new(Self { parts });
        peers.serve(&cluster);
        cluster.spawn_background_tasks(start.snapshot_every_entries, expired);
        Ok(cluster)
    }

    fn spawn_background_tasks(
        self: &Arc<Self>,
        snapshot_every_entries: u64,
        expired: mpsc::Receiver<ExpiredSession>,
    ) {
        let (local, balancer) = (|| Arc::clone(&self.local), || Arc::clone(&self.leaders));
        let (cluster, renewing) = (Arc::clone(self), renewal::run(local(), balancer()));
        edge::spawn(async move {
            // A node that renews its leases must also serve its peers, even if the caller drops it.
            let _serving = cluster;
            renewing.await;
        });
        let replicas = self.groups().iter().map(|group| group.replica.whole());
        if let Some(stopped) = self.consensus().stopped()
            && let Some(replicas) = replicas.collect::<Option<Vec<_>>>()
        {
            for group in self.groups() {
                let migration =
                    migration::run(self.consensus().clone(), Arc::clone(&group.replica));
                edge::spawn(stopped.clone().run_until_cancelled_owned(migration));
            }
            let retention = retention::run(
                self.consensus().clone(),
                replicas.clone(),
                Arc::clone(&self.pinned),
                snapshot_every_entries,
                Erasures::default(),
            );
            edge::spawn(stopped.clone().run_until_cancelled_owned(retention));
            edge::spawn(
                stopped
                    .clone()
                    .run_until_cancelled_owned(document::align(local())),
            );
            edge::spawn(stopped.run_until_cancelled_owned(backfill::run(local(), replicas)));
            edge::spawn(leaders::run(local(), balancer()));
        }
        edge::spawn(expiries::run(Arc::downgrade(&self.server_events), expired));
    }
}

/// The registry of this node's requests to sockets, numbered from `first` on.
fn socket_requests(consensus: &Consensus, first: u64) -> Requests {
    let pools = AckPools::new(&consensus.peers().memory.requests);
    Requests::new(consensus.node_id(), first).within(pools)
}

//! Released items that must be defined in this crate. Only `roomcast::compat` and tests use them.

use std::path::PathBuf;
use std::sync::Arc;

use roomcast_platform::edge::{self, TcpListener};
use roomcast_platform::memory::Memory;
use roomcast_proto::command::Settings;
use roomcast_proto::socketio::Parser;
use roomcast_raft::peers::{Outside, PeerAddress};
use roomcast_raft::{Config, StartError};
use roomcast_state::{FEATURE_LEVEL, GroupState};
use roomcast_types::ids::Entropy;

use crate::cluster::Cluster;
use crate::cluster::startup::Startup;
use crate::group::Group;
use crate::tasks::settings::propose_all;

/// The parameters of [`Cluster::start`].
#[derive(Debug)]
pub struct Start {
    /// The consensus configuration: addresses, disks and timeouts.
    pub consensus: Config,
    /// The listener of the peer port.
    pub peer: TcpListener,
    /// The number of applied entries after which a group takes a snapshot.
    pub snapshot_every_entries: u64,
    /// The cluster settings that this node proposes when it bootstraps a group. They take effect
    /// only through the Raft log.
    pub settings: Settings,
    /// Whether to also propose `settings` to an existing cluster whose settings differ.
    pub propose_settings: bool,
    /// The packet encoding that this node's clients use.
    pub parser: Parser,
    /// The node's only source of random numbers.
    pub entropy: Entropy,
}

impl Start {
    /// Parameters for a single-node cluster with default settings, for tests and first steps (see
    /// [`Config::small`]).
    ///
    /// # Panics
    /// If the peer listener has no local address.
    #[must_use]
    pub fn single_node(data_dir: impl Into<PathBuf>, peer: TcpListener) -> Self {
        let address = peer.local_addr().expect("a bound listener has an address");
        let own = PeerAddress {
            id: 1,
            address: address.to_string(),
        };
        let consensus = Config::small(own.id, data_dir, vec![own]);
        Self {
            entropy: consensus.entropy.clone(),
            consensus,
            peer,
            snapshot_every_entries: 1000,
            settings: roomcast_state::Settings::DEFAULT.to_command(),
            propose_settings: false,
            parser: Parser::Json,
        }
    }
}

impl Cluster {
    /// Starts consensus and every group. Returns once this node has joined a cluster.
    ///
    /// # Errors
    /// If bootstrap fails, or the data directory or peer port is unusable: see [`StartError`].
    pub async fn start(start: Start) -> Result<Arc<Self>, StartError> {
        Self::start_seen(start, Outside::default()).await
    }

    /// Like [`Cluster::start`], with advertised addresses and a way to observe what startup is
    /// waiting for.
    ///
    /// # Errors
    /// See [`Cluster::start`].
    pub async fn start_seen(start: Start, outside: Outside) -> Result<Arc<Self>, StartError> {
        let joining = Self::join(Startup {
            consensus: start.consensus,
            memory: Memory::of_machine(),
            peer: start.peer,
            snapshot_every_entries: start.snapshot_every_entries,
            settings: start.settings.clone(),
            outside,
            supported_level: FEATURE_LEVEL,
            assured_level: 0,
            has_application: true,
            parser: start.parser,
            entropy: start.entropy,
        });
        let cluster = joining.await?;
        if start.propose_settings {
            let local = Arc::clone(&cluster.local);
            edge::spawn(async move { propose_all(&local, &start.settings).await });
        }
        Ok(cluster)
    }
}

impl Group {
    /// An immutable view of the group's state on this node.
    #[must_use]
    pub fn view(&self) -> GroupState {
        let replica = self.replica.whole();
        replica
            .expect("`Cluster::start` never starts a thin gateway")
            .view()
    }
}

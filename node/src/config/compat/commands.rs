//! The configurations of `roomcast dev`, `roomcast restore` and `roomcast recover`.

use std::path::PathBuf;
use std::time::Duration;

use roomcast_types::ids::NodeId;

use super::sections::InitialCluster;
use super::view::{View, view};
use crate::config::{ConfigErrors, DevSettings, Mode, NodeIdentity, RecoverSettings, Sources};

/// The validated configuration of a development cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DevConfig {
    /// The number of nodes.
    pub node_count: u16,
    /// The load balancer's port. Node i has the client port `port + i`, the API port `port + 1000 +
    /// i` and the peer port `port + 2000 + i`.
    pub port: u16,
    /// Parent of the nodes' data directories.
    pub data_dir: PathBuf,
    /// The directory with the demo page's npm packages.
    pub page_dir: Option<PathBuf>,
    /// The mode of the nodes. In production mode the demo page logs in to get a token.
    pub mode: Mode,
    /// The delay before a node that exited is restarted. `None` disables restarts.
    pub restart: Option<Duration>,
    /// Flags for every node, as (flag without dashes, text).
    pub passed: Vec<(&'static str, String)>,
}

view! {
    DevConfig of DevSettings:
    node_count, port, data_dir, page_dir, mode, restart, passed
}

impl DevConfig {
    /// Validates the configuration without opening any port or data directory.
    ///
    /// # Errors
    /// Returns all configuration errors at once.
    pub fn check(mut sources: Sources) -> Result<Self, ConfigErrors> {
        // Such a cluster always listens on loopback.
        sources.unset("bind");
        DevSettings::check(sources).map(|settings| Self::of(&settings))
    }
}

/// A node's identity, and how it discovers its cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Place {
    /// The node's ID, or 0 if the cluster assigns it.
    pub node_id: NodeId,
    /// The data directory; empty for a gateway.
    pub data_dir: PathBuf,
    /// The nodes that bootstrap the cluster; empty if seeds are used.
    pub initial_cluster: InitialCluster,
    /// The peer addresses at which to discover the cluster, if there is no `initial_cluster`.
    pub seeds: Vec<String>,
    /// How many of the first seeds bootstrap the cluster.
    pub bootstrap_expect: usize,
    /// The node's advertised peer address.
    pub address: String,
}

view! {
    Place of NodeIdentity:
    node_id, data_dir, initial_cluster, seeds, bootstrap_expect, address
}

impl Place {
    /// Reads the identity of the node whose data directory is being restored.
    ///
    /// # Errors
    /// Returns all configuration errors at once.
    pub fn check(sources: Sources) -> Result<Self, ConfigErrors> {
        NodeIdentity::check(sources).map(|identity| Self::of(&identity))
    }
}

/// The configuration of `roomcast recover`: the node whose disk survived the loss of its cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecoverConfig {
    /// The node's data directory.
    pub data_dir: PathBuf,
    /// The peer addresses, including this node's, if they are configured.
    pub initial_cluster: Option<InitialCluster>,
    /// The node's advertised peer address, if it is configured.
    pub address: Option<String>,
}

impl RecoverConfig {
    /// Validates the configuration without opening any port or data directory.
    ///
    /// # Errors
    /// Returns all configuration errors at once.
    pub fn check(sources: Sources) -> Result<Self, ConfigErrors> {
        RecoverSettings::check(sources).map(|settings| Self {
            data_dir: settings.data_dir,
            initial_cluster: settings.initial_cluster.as_ref().map(View::of),
            address: settings.address,
        })
    }
}

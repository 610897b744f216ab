//! The specification of a cluster: its nodes, their flags and their disks.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use crate::credentials::Credentials;

/// The parameters with which a cluster starts.
#[derive(Debug, Clone)]
pub struct ClusterSpec {
    /// The number of nodes. Their ids start at 1.
    pub nodes: usize,
    /// The number of additional gateways. They have the last indexes, and no id or disk.
    pub gateways: usize,
    /// With seeds, the number of nodes that bootstrap the cluster. No node is given an id, and the
    /// remaining nodes start with `Cluster::join`.
    pub founders: Option<usize>,
    /// Flags of every node, as alternating names and values.
    pub flags: Vec<String>,
    /// Additional flags of every member.
    pub member_flags: Vec<String>,
    /// Additional flags of every gateway.
    pub gateway_flags: Vec<String>,
    /// Additional flags of single nodes, by index from 0. They follow the common flags.
    pub node_flags: BTreeMap<usize, Vec<String>>,
    /// The parent of the data directories. The default is the temporary directory.
    pub within: Option<PathBuf>,
    /// Overrides `within` for single nodes, by index from 0.
    pub node_within: BTreeMap<usize, PathBuf>,
    /// The open file limit of each node. The default is this process's limit.
    pub open_files: Option<u32>,
    /// Gives each node its own disk of this size. Requires root.
    pub disk_bytes: Option<u64>,
    /// The program to run. The default is the build under test.
    pub binary: Option<PathBuf>,
    /// Added to the environment of every node.
    pub env: Vec<(String, String)>,
    /// The secrets of the nodes that do not have the usual one, by index.
    pub secrets: BTreeMap<usize, String>,
    /// Whether nodes exit with this program. See [`crate::process::Launch::bound_node`].
    pub is_bound: bool,
    /// Set if the client and API ports require TLS, and the API port a token.
    pub credentials: Option<Arc<Credentials>>,
}

impl ClusterSpec {
    /// `nodes` nodes in development mode.
    #[must_use]
    pub fn new(nodes: usize) -> Self {
        let flags = vec!["--mode".to_owned(), "development".to_owned()];
        Self {
            nodes,
            gateways: 0,
            founders: None,
            flags,
            member_flags: Vec::new(),
            gateway_flags: Vec::new(),
            node_flags: BTreeMap::new(),
            within: None,
            node_within: BTreeMap::new(),
            open_files: None,
            disk_bytes: None,
            binary: None,
            env: Vec::new(),
            secrets: BTreeMap::new(),
            is_bound: false,
            credentials: None,
        }
    }

    /// Adds gateways.
    #[must_use]
    pub fn gateways(self, gateways: usize) -> Self {
        Self { gateways, ..self }
    }

    /// Makes the first nodes bootstrap the cluster as each other's seeds. The others join later.
    #[must_use]
    pub fn founded_by(self, founders: usize) -> Self {
        Self {
            founders: Some(founders),
            ..self
        }
    }

    /// Adds a flag for all nodes.
    #[must_use]
    pub fn flag(mut self, name: &str, value: &str) -> Self {
        self.flags.extend([name.to_owned(), value.to_owned()]);
        self
    }

    /// Adds an environment variable for all nodes.
    #[must_use]
    pub fn env(mut self, name: &str, value: &str) -> Self {
        self.env.push((name.to_owned(), value.to_owned()));
        self
    }

    /// Replaces the `secret` of one node, by index from 0. An empty text means none.
    #[must_use]
    pub fn secret(mut self, index: usize, text: &str) -> Self {
        self.secrets.insert(index, text.to_owned());
        self
    }

    /// Adds a flag for one node, by index from 0.
    #[must_use]
    pub fn node_flag(mut self, index: usize, name: &str, value: &str) -> Self {
        let flags = self.node_flags.entry(index).or_default();
        flags.extend([name.to_owned(), value.to_owned()]);
        self
    }
}

//! The specification of a cluster: its document, its nodes, their flags and their disks.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use super::{CLUSTER_SECRET, Document};
use crate::credentials::Credentials;
use crate::jwt;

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
    /// The mode of the nodes and of the document. Production mode needs no flag.
    pub is_production: bool,
    /// The document with which the cluster is created.
    pub document: Document,
    /// Set by a benchmark whose program is older than `roomcast apply`. Its nodes get the document
    /// as flags.
    pub predates_apply: bool,
    /// Flags of every node, as alternating names and values.
    pub flags: Vec<String>,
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
    /// The secret of the nodes and of `roomcast apply`.
    pub common_secret: String,
    /// The secrets of the nodes that do not have the common one, by index.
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
        Self {
            nodes,
            gateways: 0,
            founders: None,
            is_production: false,
            document: Document::default(),
            predates_apply: false,
            flags: Vec::new(),
            node_flags: BTreeMap::new(),
            within: None,
            node_within: BTreeMap::new(),
            open_files: None,
            disk_bytes: None,
            binary: None,
            env: Vec::new(),
            common_secret: CLUSTER_SECRET.to_owned(),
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

    /// Switches to production mode.
    #[must_use]
    pub fn production(self) -> Self {
        Self {
            is_production: true,
            ..self
        }
    }

    /// Sets a key of the document. See [`Document::setting`].
    #[must_use]
    pub fn setting(self, key: &str, value: &str) -> Self {
        let document = self.document.setting(key, value);
        Self { document, ..self }
    }

    /// Makes a key of the document name a file with this content.
    #[must_use]
    pub fn file(self, key: &str, content: &str) -> Self {
        let document = self.document.file(key, content);
        Self { document, ..self }
    }

    /// Replaces the policy's tables in the document.
    #[must_use]
    pub fn policy(self, tables: &str) -> Self {
        let document = self.document.policy(tables);
        Self { document, ..self }
    }

    /// Makes the document accept the tokens of [`crate::jwt::sign`].
    #[must_use]
    pub fn client_tokens(self) -> Self {
        self.setting("jwt_audience", jwt::AUDIENCE)
            .file("jwt_secret_file", jwt::SECRET)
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

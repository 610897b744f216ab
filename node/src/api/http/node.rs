//! The handle through which the API port and the readiness probe reach the running node.

use std::sync::Arc;

use roomcast_cluster::Cluster;
use roomcast_platform::late::Late;
use roomcast_raft::Waits;
use roomcast_types::ids::NodeId;
use tokio::sync::Notify;

use super::error::AdminError;
use crate::api::messages::BackendReport;
use crate::client_port::Readiness;
use crate::config::ServeConfig;
use crate::document::Documents;

/// The node as the API port sees it. It also responds before the node has joined its cluster.
pub(crate) struct NodeHandle {
    pub(super) node: NodeId,
    pub(super) zone: Option<String>,
    pub(super) cluster: Late<Arc<Cluster>>,
    /// Lists the cluster's backends.
    pub(super) backends: Box<dyn Fn() -> Vec<BackendReport> + Send + Sync>,
    pub(super) documents: Arc<Documents>,
    pub(super) drain: Notify,
    waits: Waits,
    /// Fails while the node cannot verify the tokens of its clients.
    clients_ready: Box<dyn Fn() -> Result<(), String> + Send + Sync>,
}

impl NodeHandle {
    pub(crate) fn new(
        config: &ServeConfig,
        documents: Arc<Documents>,
        clients_ready: impl Fn() -> Result<(), String> + Send + Sync + 'static,
        backends: impl Fn() -> Vec<BackendReport> + Send + Sync + 'static,
    ) -> Self {
        Self {
            node: config.identity.node_id,
            zone: config.zone.clone(),
            cluster: Late::new(),
            backends: Box::new(backends),
            drain: Notify::new(),
            waits: Waits::default(),
            documents,
            clients_ready: Box::new(clients_ready),
        }
    }

    /// The handle through which Raft reports what the node is waiting for during startup.
    pub(crate) fn waits(&self) -> Waits {
        self.waits.clone()
    }

    /// Called once the node has joined its cluster.
    pub(crate) fn cluster_started(&self, cluster: &Arc<Cluster>) {
        self.cluster.set(Arc::clone(cluster));
    }

    /// Completes when the API has received a drain command.
    pub(crate) async fn drain_requested(&self) {
        self.drain.notified().await;
    }

    /// Returns the cluster, or an error until the node has joined it.
    pub(super) fn started(&self) -> Result<&Arc<Cluster>, AdminError> {
        let waiting = || {
            let what = self.waits.what();
            let rest = if what.is_empty() { "" } else { ": it needs " };
            AdminError::Unavailable(format!("this node is waiting for its cluster{rest}{what}"))
        };
        self.cluster.get().ok_or_else(waiting)
    }
}

impl Readiness for NodeHandle {
    fn ready(&self) -> Result<(), String> {
        let cluster = self.started().map_err(|error| error.to_string())?;
        cluster.ready().map_err(|reason| {
            let nodes = cluster.consensus().contacts().into_iter();
            let missing = nodes.filter_map(|node| Some(format!("; {}", node.complaint()?)));
            let other = cluster.consensus().other_cluster();
            let other = other.filter(|other| *other != reason);
            let other = other.map(|other| format!("; {other}"));
            reason + &missing.chain(other).collect::<String>()
        })?;
        self.documents.ready()?;
        (self.clients_ready)()
    }
}

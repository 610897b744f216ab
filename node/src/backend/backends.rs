//! Starts and drains this node's backend tasks.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use roomcast_cluster::{BackendPeers, Cluster};
use roomcast_platform::shutdown::Tasks;
use roomcast_types::limits;
use tokio::time::timeout;

use super::binding::rebind_on_changes;
use super::discovery;
use super::handler::BackendHandler;
use super::hub::{Hub, HubSettings};
use super::registry::{Backend, Transport};
use crate::api::messages::BackendReport;
use crate::config::{Document, Losses};
use crate::socketio::{SharedCallbacks, callbacks};

/// The backends of the whole cluster, as seen by this node.
#[derive(Debug, Clone)]
pub(crate) struct Backends(pub(super) Arc<Hub>);

impl Backends {
    /// Starts exchanging backend lists with the other nodes.
    pub(crate) fn start(cluster: Arc<Cluster>, settings: HubSettings, tasks: &Tasks) -> Self {
        let hub = Hub::new(cluster, settings);
        let peers: Arc<dyn BackendPeers> = Arc::<Hub>::clone(&hub);
        hub.cluster.serve_backends(peers);
        let (discovery, rebinding) = (
            discovery::run(Arc::clone(&hub)),
            rebind_on_changes(Arc::clone(&hub)),
        );
        tasks.spawn(tasks.token().run_until_cancelled_owned(discovery));
        tasks.spawn(tasks.token().run_until_cancelled_owned(rebinding));
        Self(hub)
    }

    /// Closes the sockets whose handler a new document has changed. Returns when no local backend
    /// serves a namespace that it has lost.
    pub(crate) async fn settle(&self) {
        self.0.settle().await;
    }

    /// Counts the sockets and local backends that `document` would close.
    pub(crate) fn preview(&self, document: &Document, losses: &mut Losses) {
        self.0.preview(document, losses);
    }

    /// Returns the backends' handler and the built-in handler, for `crate::app::dispatch`.
    pub(crate) fn handlers(&self) -> (BackendHandler, SharedCallbacks) {
        let hub = &self.0;
        (
            BackendHandler(Arc::clone(hub)),
            callbacks(Arc::clone(&hub.builtin)),
        )
    }

    /// Returns all backends that this node knows.
    #[must_use]
    pub(crate) fn status(&self) -> Vec<BackendReport> {
        let backends = self.0.registry.all().into_iter();
        let report = |backend: Arc<Backend>| BackendReport {
            id: backend.id.clone(),
            name: backend.description().name.clone(),
            node: backend.node,
            namespaces: backend.description().namespaces(),
            open_calls: match &backend.transport {
                Transport::Local(stream) => stream.open_calls(),
                Transport::Remote(_) => backend.open.load(Ordering::Relaxed),
            },
        };
        backends.map(report).collect()
    }

    /// Rejects new backends from now on.
    pub(crate) fn begin_drain(&self) {
        self.0.draining.store(true, Ordering::Release);
    }

    /// Ends the streams of local backends after their open calls finish, or after a timeout. The
    /// backends then connect to another node, and other nodes have no calls in flight to this one.
    pub(crate) async fn drain(&self) {
        self.begin_drain();
        let hub = &self.0;
        let here = hub.registry.at(hub.node());
        hub.registry.remove(|backend| backend.node == hub.node());
        hub.announcement.wait_until_acked(hub.announce()).await;
        let streams = here.iter().filter_map(|backend| match &backend.transport {
            Transport::Local(stream) => Some(stream),
            Transport::Remote(_) => None,
        });
        let settled = futures_util::future::join_all(streams.clone().map(|s| s.settle()));
        if timeout(limits::BACKEND_DRAIN_DEADLINE, settled)
            .await
            .is_err()
        {
            tracing::warn!("draining backends timed out; aborting their open calls");
        }
        for stream in streams {
            stream.end();
        }
        let tunnels = timeout(limits::BACKEND_DRAIN_DEADLINE, hub.tunnels.ended()).await;
        if tunnels.is_err() {
            tracing::warn!("another node did not close its tunnel to this node's backends in time");
        }
    }
}

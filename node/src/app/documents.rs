//! Connects the parts of a node to the cluster's document, and applies a single node's own one.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use roomcast_cluster::Cluster;
use roomcast_platform::shutdown::Tasks;
use roomcast_platform::tls::MemberTls;

use super::{ClientAccess, backends};
use crate::api::http::ApiAuth;
use crate::backend::Backends;
use crate::config::{Bundle, Document, Losses, Mode, ServeConfig, reachable};
use crate::document::{Documents, Enforcer, Operator, Watcher};

/// How often a development node checks whether it can apply the empty document. Tests wait for it.
const SERVES_POLL: Duration = Duration::from_millis(20);

/// Everything on a node that holds rights.
pub(super) struct Holders {
    pub(super) config: ServeConfig,
    pub(super) clients: Arc<ClientAccess>,
    pub(super) api: ApiAuth,
    pub(super) backends: Backends,
}

#[async_trait]
impl Enforcer for Holders {
    fn check(&self, document: &Document) -> Result<(), String> {
        self.clients.check(document)?;
        backends::check(&self.config, document)
    }

    async fn preview(&self, document: &Document) -> Losses {
        let mut losses = Losses::default();
        self.clients.preview(document, &mut losses).await;
        self.api.preview(document, &mut losses);
        self.backends.preview(document, &mut losses);
        losses
    }

    async fn settle(&self) {
        // The clients come first, because a connect that is under way may still reach a backend.
        self.clients.settle().await;
        tokio::join!(self.api.settle(), self.backends.settle());
    }
}

/// Makes a single node apply its `document`, or in development mode the empty one.
pub(super) fn apply_own(
    config: &ServeConfig,
    cluster: &Arc<Cluster>,
    documents: &Arc<Documents>,
    (peer, tls): (SocketAddr, &MemberTls),
    tasks: &Tasks,
) {
    let operator = || Operator::of_node(vec![reachable(peer).to_string()], tls);
    let stop = tasks.token();
    match config.document.clone() {
        Some(_) if has_grown(cluster) => tracing::error!(
            "`document` is ignored, because the cluster has other members; use `roomcast apply`"
        ),
        Some(source) => {
            let watcher = Watcher::new(source, config.mode, operator(), false, false);
            tasks.spawn(stop.run_until_cancelled_owned(watcher.run()));
        }
        None if config.mode == Mode::Development && config.is_alone() => {
            let task = apply_empty(Arc::clone(cluster), Arc::clone(documents), operator());
            tasks.spawn(stop.run_until_cancelled_owned(task));
        }
        None => {}
    }
}

/// The first node of a larger cluster can still have the configuration of a single one.
fn has_grown(cluster: &Cluster) -> bool {
    cluster.consensus().members().len() > 1
}

/// Applies the empty document whenever the node has none. It never replaces a readable one.
async fn apply_empty(cluster: Arc<Cluster>, documents: Arc<Documents>, operator: Operator) {
    let empty = Bundle::empty();
    let mut live = documents.live().subscribe();
    while live.wait_for(Option::is_none).await.is_ok() && !has_grown(&cluster) {
        // A lease shows that the node has replayed its log.
        let (is_current, status) = (cluster.serves().is_ok(), documents.status());
        if is_current
            && status.problem.is_some()
            && !has_grown(&cluster)
            && let Err(error) = operator.commit(&empty, status.version, false).await
        {
            tracing::debug!(%error, "the empty document was not applied");
        }
        tokio::time::sleep(SERVES_POLL).await;
    }
}

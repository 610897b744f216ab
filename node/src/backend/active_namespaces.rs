//! Tracks the namespaces that have sessions in the replicated state.
//!
//! Such a namespace was served before, possibly before this node started. Its clients wait for a
//! backend instead of being rejected permanently for an unknown namespace.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::RwLock;
use roomcast_cluster::{Cluster, Group};
use roomcast_state::MembersQuery;
use roomcast_state::queries::Inhabited;
use roomcast_state::thin::LocalState;
use roomcast_types::limits;
use tokio::time::sleep;

use super::hub::Hub;

/// How often a gateway asks which namespaces have sessions.
const RELEARN_EVERY: Duration = Duration::from_secs(30);

/// The namespaces that have had sessions. Entries stay until the node stops, because sessions can
/// expire while their clients wait.
#[derive(Debug, Default)]
pub(super) struct ActiveNamespaces(RwLock<BTreeSet<Arc<str>>>);

impl ActiveNamespaces {
    /// Whether a namespace has sessions, or has had any since this node started.
    pub(super) fn knows(&self, cluster: &Cluster, namespace: &str) -> bool {
        if self.0.read().contains(namespace) {
            return true;
        }
        let sessions = MembersQuery {
            namespace,
            room: None,
            after: None,
            limit: 0,
            include_away: true,
        };
        // A gateway knows only the namespaces that `learn` has found.
        let count = |state: &LocalState| Some(state.whole()?.members(&sessions).count);
        let has_sessions = cluster.group_of(namespace).with_state(count) > Some(0);
        if has_sessions {
            self.learn([namespace.into()]);
        }
        has_sessions
    }

    /// Remembers names up to a limit. Other namespaces are known only while they have sessions.
    fn learn(&self, names: impl IntoIterator<Item = Arc<str>>) {
        let mut known = self.0.write();
        for name in names {
            if known.len() < limits::BACKEND_PATTERNS_REMEMBERED_MAX {
                known.insert(name);
            }
        }
    }
}

/// Records the active namespaces after this node has caught up. Their clients may reach this node
/// only later. A gateway repeats this, because it does not see other nodes' sessions.
pub(super) async fn learn(hub: Arc<Hub>) {
    loop {
        for group in hub.cluster.groups() {
            learn_group(&hub, group).await;
        }
        if !hub.cluster.consensus().is_gateway() {
            return;
        }
        sleep(RELEARN_EVERY).await;
    }
}

async fn learn_group(hub: &Hub, group: &Group) {
    loop {
        if group.holds_lease()
            && let Ok((_, names)) = group.query(Inhabited).await
        {
            return hub.active_namespaces.learn(names);
        }
        sleep(limits::BACKEND_MEMBERS_EVERY).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backend::{Backends, HubSettings};
    use crate::config::{Policy, ServeConfig};
    use crate::pubsub::Pubsub;
    use crate::socketio::Namespaces;
    use crate::socketio::testing::Node;

    /// After a restart of all nodes, the log exists but no backend has connected yet.
    #[tokio::test]
    async fn a_namespace_with_sessions_is_known_without_a_backend_and_stays_so() {
        let node = Node::start(Namespaces::closed().open("/chat", Pubsub::default())).await;
        let mut client = node.client().await;
        client.send("40/chat,").await;
        assert!(client.next().await.starts_with("40/chat,"));
        let settings = HubSettings {
            config: ServeConfig::defaults().backends,
            policy: Policy::Wait,
            start_grace: Duration::from_millis(1),
            builtin: Arc::new(Pubsub::default()),
            terminates_tls: false,
        };
        let cluster = Arc::clone(&node.cluster);
        let backends = Backends::start_with_policy(cluster, settings, Arc::new(|_| false));
        let namespaces = backends.open(Namespaces::closed());
        sleep(Duration::from_millis(10)).await;
        let is_open = |name| namespaces.find(name).is_some();
        assert!(!is_open("/other"), "the grace is over");
        assert!(is_open("/chat"));
        client.send("41/chat,").await;
        let has_ended = |node: &Node| node.cluster.groups()[0].view().inhabited().is_empty();
        node.until("end of the session", has_ended).await;
        assert!(is_open("/chat"), "others may still come back");
        node.end().await;
    }
}

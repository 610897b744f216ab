//! Subscribes to the backend list of every other node. If a node is unreachable, its backends are
//! removed immediately, because calls to them would fail too.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use prost::Message as _;
use roomcast_platform::edge;
use roomcast_proto::api::Hello;
use roomcast_proto::peer::BackendsList;
use roomcast_types::ids::NodeId;
use roomcast_types::limits;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tonic::Status;

use super::description::Description;
use super::hub::Hub;
use super::registry::{Backend, Transport};
use super::tunnel::Tunnel;

/// Subscribes to every other node, including new ones, until the node stops.
pub(super) async fn run(hub: Arc<Hub>) {
    let mut followed: HashMap<NodeId, JoinHandle<()>> = HashMap::new();
    let cadence = hub.cluster.consensus().cadence();
    loop {
        followed.retain(|_, task| !task.is_finished());
        for node in hub.cluster.other_nodes() {
            let start = || edge::spawn(follow(Arc::clone(&hub), node));
            followed.entry(node).or_insert_with(start);
        }
        cadence.sleep(limits::BACKEND_MEMBERS_EVERY).await;
    }
}

/// Resubscribes until the node has left the cluster. A gateway has a new ID after each start.
async fn follow(hub: Arc<Hub>, node: NodeId) {
    while hub.cluster.other_nodes().contains(&node) {
        if let Err(status) = sync_backends(&hub, node).await {
            tracing::debug!(node, %status, "the subscription to a node's backend list failed");
        }
        for backend in hub.registry.at(node) {
            backend.start_grace(limits::BACKEND_FAILOVER_GRACE);
        }
        hub.registry.remove(|backend| backend.node == node);
        tokio::time::sleep(limits::BACKEND_FOLLOW_PAUSE).await;
    }
}

async fn sync_backends(hub: &Arc<Hub>, node: NodeId) -> Result<(), Status> {
    let (seen, versions) = mpsc::channel(1);
    let mut lists =
        roomcast_cluster::follow_backends(hub.cluster.consensus(), node, versions).await?;
    while let Some(list) = lists.message().await? {
        let version = list.version;
        replace(hub, node, list);
        if seen.send(version).await.is_err() {
            break;
        }
    }
    Ok(())
}

/// Replaces the backends of `node` with those in `list`.
fn replace(hub: &Arc<Hub>, node: NodeId, list: BackendsList) {
    let listed: HashSet<&String> = list.backends.iter().map(|backend| &backend.id).collect();
    hub.registry
        .remove(|backend| backend.node == node && !listed.contains(&backend.id));
    let known = hub.registry.at(node);
    for announced in list.backends {
        let known = known.iter().find(|backend| backend.id == announced.id);
        if known.is_some_and(|known| known.description().encoded == announced.hello) {
            continue;
        }
        let described = Hello::decode(announced.hello).map_err(|error| error.to_string());
        match (described.and_then(Description::read), known) {
            (Ok(description), Some(known)) => hub.registry.update(known, description),
            (Ok(description), None) => {
                let transport = Transport::Remote(Tunnel::new(node, announced.id.clone()));
                let (id, token) = (announced.id, announced.token);
                hub.add(Backend::new(id, node, token, description, transport));
            }
            (Err(wrong), _) => {
                tracing::warn!(node, wrong, "ignoring an invalid backend of another node")
            }
        }
    }
}

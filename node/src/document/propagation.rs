//! The member that serves `roomcast apply` asks all other nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::join_all;
use roomcast_cluster::{Cluster, request_node};
use roomcast_platform::edge::is_planted;
use roomcast_types::ids::NodeId;
use serde::de::DeserializeOwned;
use tokio::time::{Instant, sleep, timeout_at};

use super::messages::{DocumentError, PATH, Request, Settled};
use super::service::Service;
use crate::config::{Bundle, Losses};

/// How long a node holds back its response while it has not settled a version.
pub(super) const SETTLED_WAIT: Duration = Duration::from_secs(1);
/// How long a version may take beyond a lease: an election, and the withdrawal of many rights.
pub(super) const SLACK: Duration = Duration::from_secs(15);
/// How long a node may take to check its sessions against a document.
const LOSSES_TIMEOUT: Duration = Duration::from_secs(10);
/// The wait before a node that has failed is asked again.
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// The founders of a new cluster get their leases within this time of each other. Waiting for them
/// only makes the first report complete.
const FOUNDERS_WAIT: Duration = Duration::from_secs(3);

/// Adds up what all nodes' sessions and streams would lose. Also returns a line for each node that
/// is not counted.
pub(super) async fn losses(service: &Service, bundle: Bundle) -> (Losses, Vec<String>) {
    let cluster = &service.cluster;
    let request = Request::Losses(bundle.clone());
    let of_node = async |node: NodeId| {
        let outcome = match node == cluster.consensus().node_id() {
            true => (service.losses(bundle.clone()).await).map_err(|it| it.to_string()),
            false => ask(cluster, node, &request, LOSSES_TIMEOUT).await,
        };
        outcome.map_err(|why| format!("WARNING  node {node} is not counted: {why}"))
    };
    let nodes = cluster.document().leaseholders().into_iter();
    let (mut all, mut uncounted) = (Losses::default(), Vec::new());
    for outcome in join_all(nodes.map(of_node)).await {
        match outcome {
            Ok(losses) => all.merge(losses),
            Err(line) => uncounted.push(line),
        }
    }
    (all, uncounted)
}

/// Waits until every group has the settings of `version`, and every node obeys it or has lost all
/// its leases. Returns how many members and gateways obey it.
pub(super) async fn await_effect(
    service: &Service,
    version: u64,
    lease: Duration,
) -> Result<(usize, usize), DocumentError> {
    let (cluster, began) = (&service.cluster, Instant::now());
    let (log, deadline) = (cluster.document(), began + lease + SLACK);
    let members = BTreeSet::from_iter(cluster.consensus().members().iter().map(|it| it.id));
    let mut nodes = log.leaseholders();
    nodes.extend(&members);
    if is_planted("apply-does-not-wait") {
        nodes.retain(|node| *node == cluster.consensus().node_id());
    }
    // A node that gains a lease later has loaded this version before.
    let may_serve = |node: NodeId| {
        log.leaseholders().contains(&node) || (version == 1 && began.elapsed() < FOUNDERS_WAIT)
    };
    let follow = async |node: NodeId| {
        let mut reason = "it is still withdrawing rights".to_owned();
        while may_serve(node) {
            match timeout_at(deadline, settled(service, node, version)).await {
                Ok(Ok(it)) if it.version >= version => return it.problem.map_or(Ok(true), Err),
                Ok(Ok(_)) => {}
                Ok(Err(why)) => reason = why,
                Err(_) => return Err(reason),
            }
            if Instant::now() >= deadline {
                return Err(reason);
            }
            sleep(RETRY_PAUSE).await;
        }
        Ok(false)
    };
    let outcomes = join_all(nodes.iter().map(|node| follow(*node)));
    let (outcomes, spread) = tokio::join!(outcomes, timeout_at(deadline, log.spread()));
    let outcomes = BTreeMap::from_iter(nodes.iter().zip(outcomes));
    let failures = outcomes.iter();
    let failures =
        failures.filter_map(|(id, it)| Some(format!("node {id}: {}", it.as_ref().err()?)));
    let lagging = spread.map_err(|_| "a group has not received the settings".to_owned());
    let failures = Vec::from_iter(failures.chain(lagging.err()));
    if !failures.is_empty() {
        return Err(DocumentError::Unconfirmed {
            version,
            nodes: failures,
        });
    }
    let obeying = outcomes.into_iter().filter(|(_, it)| *it == Ok(true));
    let (of_members, others): (Vec<_>, Vec<_>) = obeying.partition(|it| members.contains(it.0));
    Ok((of_members.len(), others.len()))
}

async fn settled(service: &Service, node: NodeId, version: u64) -> Result<Settled, String> {
    let (cluster, request) = (&service.cluster, Request::Settled(version));
    match node == cluster.consensus().node_id() {
        true => Ok(service.settled(version).await),
        false => ask(cluster, node, &request, 2 * SETTLED_WAIT).await,
    }
}

async fn ask<T: DeserializeOwned>(
    cluster: &Cluster,
    node: NodeId,
    request: &Request,
    within: Duration,
) -> Result<T, String> {
    let body = serde_json::to_vec(request).expect("a request is JSON");
    let (path, body) = (PATH.to_owned(), Some(body.into()));
    let response = request_node(cluster.consensus(), node, path, body, within).await;
    let response = response.map_err(|error| error.to_string())?;
    let outcome: Result<T, DocumentError> =
        serde_json::from_slice(&response.body).map_err(|error| error.to_string())?;
    outcome.map_err(|error| error.to_string())
}

//! The task that leads connections around a broken link.
//!
//! A node suspects its route to another node when a connection ends, falls silent, or is slow to
//! open. It then calls that node directly and through every other member at once. It takes a detour
//! only if the node responds there, and a further direct call still fails. A node that is down,
//! slow or cut off from all members therefore gets no detour.
//!
//! Each node decides for the connections that it opens, so a link that fails in one direction needs
//! no further rule. Raft and the layers above it see only a pause, and no leader has to move.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use roomcast_platform::edge::is_planted;
use roomcast_proto::peer as pb;
use roomcast_types::ids::NodeId;
use tokio::time::{Instant, sleep, timeout};
use tonic::Code;

use super::dial::{connect_by, peer_client};
use super::peers::Peers;
use super::route::{Detour, Route};
use super::settings::QUERY_TIMEOUT;

/// The pause between two checks of a route. A node that is down costs each member one connection
/// per check.
const CHECK_PAUSE: Duration = Duration::from_secs(2);
/// How much longer than a detour the direct call may take. The detour opens two connections, so an
/// intact link is faster unless a host is busy.
const DIRECT_MARGIN: Duration = Duration::from_millis(250);
/// A link must pass this many checks in a row to end a detour. Each break pauses the link's traffic
/// for seconds, so a link that keeps breaking should stay unused.
const CHECKS_TO_RETURN: u32 = 5;
/// A link with a wrong MTU loses only full packets, so each call exceeds a jumbo frame in both
/// directions. It still fits TCP's initial window, and so takes no further round trip.
const PADDING_BYTES: usize = 10_000;

/// Checks the suspected routes, and those with a detour. Never returns.
pub(super) async fn run(peers: &Peers, members: &impl Fn() -> Vec<(NodeId, String)>) {
    let (mut watches, mut watched) = (FuturesUnordered::new(), BTreeSet::new());
    loop {
        for (node, route) in peers.routes() {
            if route.is_suspected() && watched.insert(node) {
                watches.push(async move {
                    watch(peers, node, members).await;
                    node
                });
            }
        }
        tokio::select! {
            biased;
            Some(node) = watches.next() => {
                watched.remove(&node);
            }
            () = peers.suspicions.notified() => {}
        }
    }
}

/// Checks a route until it is direct and not suspected, or until its node has left the cluster.
async fn watch(peers: &Peers, node: NodeId, members: &impl Fn() -> Vec<(NodeId, String)>) {
    let mut passed = 0;
    while let Some(route) = peers.routes().remove(&node) {
        if route.take_suspicion() {
            passed = 0;
            let address = peers.address(node);
            // A node that has moved in the meantime may respond at its new address.
            if let Ok(detour) = search(peers, node, route.detour(), members()).await
                && peers.address(node) == address
            {
                change(peers, node, &route, detour);
            }
        } else if route.detour().is_none() {
            return;
        } else if responds(peers, node, None, QUERY_TIMEOUT).await {
            passed += 1;
            if passed == CHECKS_TO_RETURN {
                change(peers, node, &route, None);
            }
        } else {
            passed = 0;
        }
        sleep(CHECK_PAUSE).await;
    }
}

/// The node responds on no path. It may only be busy, so this is no reason to change its route.
struct NoResponse;

/// Returns a detour to a node, or `None` if the node responds directly. The current detour stays if
/// it works, because a change ends all connections.
async fn search(
    peers: &Peers,
    node: NodeId,
    current: Option<Detour>,
    members: Vec<(NodeId, String)>,
) -> Result<Option<Detour>, NoResponse> {
    let others = members.into_iter().map(|(member, _)| member);
    let others = others.filter(|member| ![node, peers.node_id()].contains(member));
    let detours = others.filter_map(|member| {
        let request = pb::TunnelRequest {
            header: Some(peers.header(member)),
            target: node,
            ..pb::TunnelRequest::default()
        };
        let address = peers.address(member)?;
        Some(Some(Detour { address, request }))
    });
    let call = |path: Option<Detour>| async move {
        let is_open = responds(peers, node, path.clone(), QUERY_TIMEOUT).await;
        is_open.then_some(path)
    };
    let began = Instant::now();
    let mut calls = FuturesUnordered::from_iter([None].into_iter().chain(detours).map(call));
    let detour = loop {
        match calls.next().await.ok_or(NoResponse)? {
            Some(Some(fastest)) => break fastest,
            Some(None) => return Ok(None),
            None => {}
        }
    };
    drop(calls);
    // The node may have started, or the network may have healed, after the first direct call.
    let is_intact = responds(peers, node, None, began.elapsed() + DIRECT_MARGIN).await;
    if is_intact || is_planted("broken-link-without-detour") {
        return Ok(None);
    }
    match current {
        Some(_) => Ok(call(current).await.unwrap_or(Some(detour))),
        None => Ok(Some(detour)),
    }
}

/// Whether a node responds in time on a new connection.
async fn responds(peers: &Peers, node: NodeId, detour: Option<Detour>, within: Duration) -> bool {
    let (address, is_direct) = (peers.address(node), detour.is_none());
    let Some(channel) = address.and_then(|it| connect_by(&it, &peers.tls, detour)) else {
        return false;
    };
    let request = pb::ContactRequest {
        header: Some(peers.header(node)),
        addresses: Vec::new(),
        padding: vec![0; PADDING_BYTES * usize::from(!is_planted("link-check-is-small"))].into(),
    };
    let mut client = peer_client(channel);
    match timeout(within, client.contact(request)).await {
        // Another node or cluster is there, as after a restore. A detour would hide that forever.
        Ok(Err(status)) => is_direct && status.code() == Code::FailedPrecondition,
        response => response.is_ok(),
    }
}

/// Sets a route, and logs a change.
pub(super) fn change(peers: &Peers, node: NodeId, route: &Route, detour: Option<Detour>) {
    let through = detour.as_ref().map(Detour::member);
    if !route.set(detour) {
        return;
    }
    match through {
        Some(through) => tracing::warn!(
            node,
            address = peers.address(node),
            through,
            "the link to a node is broken, so its connections go through another member"
        ),
        None => tracing::info!(node, "connections to a node are direct again"),
    }
    // The last probe describes the former path.
    peers.contacts.probe_now.notify_one();
}

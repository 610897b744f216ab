//! Checks P10 on a node that is cut off from the majority.

use std::rc::Rc;
use std::time::Duration;

use tokio::time::sleep;

use crate::api;
use crate::cluster::Node;
use crate::run::Run;
use crate::world::{clock, fail, reached};

/// The longest lease in any plan, and a margin.
pub(crate) const LEASE_MAX: Duration = Duration::from_secs(7);

/// Watches a node for the duration of its isolation. Its side of the partition has `side` members.
pub(crate) async fn watch_isolated(run: &Run, node: &Node, side: usize, time: Duration) {
    let (began, host) = (clock::now(), node.host.get());
    // The partition does not cover nodes that get an address later.
    let (hosts, process) = (run.cluster.hosts(), node.process());
    let is_same_process =
        || node.process().as_ref().map(Rc::as_ptr) == process.as_ref().map(Rc::as_ptr);
    let is_unchanged = || run.cluster.hosts() == hosts && is_same_process();
    let status = api::status(node).await;
    // A removal can turn several members into a majority.
    let is_minority = |voters| 2 * side <= voters && (side <= 1 || !run.operator.is_removing());
    if status.is_some_and(|status| is_minority(api::voter_count(&status))) {
        run.clients.isolated.borrow_mut().insert(host, clock::now());
        while clock::now() < began + time && is_unchanged() {
            sleep(Duration::from_millis(50)).await;
        }
        run.clients.isolated.borrow_mut().remove(&host);
        if time > LEASE_MAX && is_unchanged() {
            check_rejects_clients(node).await;
        }
    }
    sleep((began + time).saturating_sub(clock::now())).await;
}

async fn check_rejects_clients(node: &Node) {
    let Some(status) = api::status(node).await else {
        return;
    };
    let path = "/socket.io/?EIO=4&transport=polling";
    let handshake = api::request((node.host.get(), 3000), path, None);
    let handshake = tokio::time::timeout(Duration::from_secs(1), handshake).await;
    match status.ready || matches!(handshake, Ok(Ok(_))) {
        true => fail(
            "P10",
            format!("{} is cut off, but is ready or accepts clients", node.name),
        ),
        false => reached("isolated node not ready"),
    }
}

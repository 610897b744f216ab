//! Keeps the membership in line with the size of the node's Kubernetes StatefulSet. A node whose
//! pod is scaled away leaves before it drains. The leader removes members whose pods were scaled
//! away and could not leave. Neither step uses the API port, its tokens or its certificate.
//!
//! On SIGTERM, a node reads the number of replicas. It removes the scaled-down members that are
//! down, and then removes itself if its own pod was scaled away. A StatefulSet without pods keeps
//! all members.

use std::time::Duration;

use roomcast_cluster::Cluster;
use roomcast_platform::logging::with_causes;
use roomcast_raft::MissingEvents;
use roomcast_raft::peers::PeerAddress;
use roomcast_types::ids::NodeId;
use tokio::time::{sleep, timeout};

use crate::config::parse;
use crate::kubernetes::pod::{Pod, PodError, Size};

/// Turns this module on. Its value is the time that a stopping node may spend here.
const VARIABLE: &str = "ROOMCAST_LEAVE_TIMEOUT";
/// How often the leader looks for members that do not respond.
const WATCH_EVERY: Duration = Duration::from_secs(3);
/// Pause between two attempts to leave: other nodes may be leaving at the same time.
const PAUSE: Duration = Duration::from_millis(250);

/// Removes members that do not respond and whose pods were scaled away. Never returns.
pub(crate) async fn remove_leftovers(cluster: &Cluster) {
    if leave_timeout().is_none() {
        return std::future::pending().await;
    }
    let consensus = cluster.consensus();
    let own = consensus.node_id();
    // The first request shows a missing permission or route before a scale-down depends on it.
    let mut has_failed = false;
    size_or_warn(&mut has_failed).await;
    loop {
        sleep(WATCH_EVERY).await;
        if consensus.leader(0) != Some(own) || !members(cluster).iter().any(|m| !m.is_up) {
            continue;
        }
        let Some(size) = size_or_warn(&mut has_failed).await else {
            continue;
        };
        let surplus = Surplus::of(&members(cluster), own, &size);
        for node in surplus.down {
            if let Err(reason) = remove(cluster, node).await {
                tracing::warn!(node, reason, "cannot remove a scaled-down node yet");
            }
        }
    }
}

/// Delays the drain until no scaled-down node is a member, or until this node has left. A node that
/// stays waits too: the others may need its vote to leave.
pub(crate) async fn finish_scale_down(cluster: &Cluster) {
    let Some(time) = leave_timeout() else {
        return;
    };
    let mut reason = "no response in time".to_owned();
    let finished = timeout(time, async {
        tokio::select! {
            biased;
            () = cluster.consensus().removed() => {}
            () = settle(cluster, &mut reason) => {}
        }
    });
    if finished.await.is_err() {
        tracing::error!(
            reason,
            "a scale-down is unfinished at {VARIABLE}; if the remaining nodes have no majority, \
             scale the StatefulSet back up"
        );
    }
}

async fn settle(cluster: &Cluster, reason: &mut String) {
    let Some(size) = size_or_warn(&mut false).await else {
        return;
    };
    let own = cluster.consensus().node_id();
    loop {
        let surplus = Surplus::of(&members(cluster), own, &size);
        if surplus == Surplus::default() {
            return;
        }
        // Members that are down go first: they count against the remaining majority.
        let leaving = surplus.has_own.then_some(own);
        for node in surplus.down.into_iter().chain(leaving) {
            match remove(cluster, node).await {
                Ok(()) if node == own => return,
                Ok(()) => {}
                Err(error) => *reason = error,
            }
        }
        sleep(PAUSE).await;
    }
}

async fn remove(cluster: &Cluster, node: NodeId) -> Result<(), String> {
    let removed = cluster
        .membership
        .remove_node(node, MissingEvents::Reject)
        .await;
    removed.map_err(|error| error.to_string())?;
    tracing::info!(node, "removed a node whose pod was scaled away");
    Ok(())
}

fn leave_timeout() -> Option<Duration> {
    let text = std::env::var(VARIABLE)
        .ok()
        .filter(|text| !text.is_empty())?;
    let time = parse::duration(&text);
    if time.is_none() {
        let expected = parse::DURATION_FORM;
        tracing::error!("{VARIABLE} is ignored: `{text}` is not valid; expected: {expected}");
    }
    time
}

/// Warns once for each series of failures.
async fn size_or_warn(has_failed: &mut bool) -> Option<Size> {
    let size: Result<Size, PodError> = async { Pod::current()?.size().await }.await;
    if let Err(error) = &size
        && !*has_failed
    {
        tracing::warn!(
            error = with_causes(error),
            "cannot read this pod's StatefulSet, so scaled-down nodes stay members"
        );
    }
    *has_failed = size.is_err();
    size.ok()
}

struct Member {
    id: NodeId,
    address: String,
    is_up: bool,
}

fn members(cluster: &Cluster) -> Vec<Member> {
    let contacts = cluster.consensus().contacts();
    let member = |PeerAddress { id, address }: PeerAddress| Member {
        id,
        address,
        is_up: contacts.iter().any(|peer| peer.id == id && peer.is_up()),
    };
    cluster
        .consensus()
        .members()
        .into_iter()
        .map(member)
        .collect()
}

/// The members whose pods were scaled away.
#[derive(Debug, Default, PartialEq, Eq)]
struct Surplus {
    /// This node is one of them.
    has_own: bool,
    /// Other members that respond. They leave automatically.
    up: Vec<NodeId>,
    /// Other members that do not respond.
    down: Vec<NodeId>,
}

impl Surplus {
    /// A member belongs to the StatefulSet if its address differs from this node's address only in
    /// the ordinal.
    fn of(members: &[Member], own: NodeId, size: &Size) -> Self {
        let mut surplus = Self::default();
        let this = members.iter().find(|member| member.id == own);
        let Some((set, _)) = this.and_then(|member| split_ordinal(&member.address)) else {
            return surplus;
        };
        for member in members {
            let pod = split_ordinal(&member.address);
            if !pod.is_some_and(|(of, ordinal)| of == set && size.excludes(ordinal)) {
                continue;
            }
            match (member.id == own, member.is_up) {
                (true, _) => surplus.has_own = true,
                (false, true) => surplus.up.push(member.id),
                (false, false) => surplus.down.push(member.id),
            }
        }
        surplus
    }
}

/// Splits `chat-2.peers:5000` into `("chat", "peers:5000")` and 2.
fn split_ordinal(address: &str) -> Option<((&str, &str), u64)> {
    let (pod, domain) = address.split_once('.')?;
    let (set, ordinal) = pod.rsplit_once('-')?;
    Some(((set, domain), ordinal.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn members() -> Vec<Member> {
        let members = [
            (1, "chat-0.peers:5000", true),
            (2, "chat-1.peers:5000", false),
            (9, "chat-2.peers:5000", true),
            (4, "chat-3.peers:5000", true),
            (3, "chat-4.peers:5000", false),
            (5, "other-5.peers:5000", false),
            (6, "chat-6.elsewhere:5000", false),
            (7, "10.0.0.7:5000", false),
        ];
        let member = |(id, address, is_up): (NodeId, &str, bool)| Member {
            id,
            address: address.to_owned(),
            is_up,
        };
        members.map(member).into()
    }

    #[test]
    fn only_pods_beyond_the_size_of_the_own_set_are_surplus() {
        let surplus = |has_own, up: &[NodeId]| Surplus {
            has_own,
            up: up.to_vec(),
            down: vec![3],
        };
        let three = Size(0..3);
        assert_eq!(Surplus::of(&members(), 1, &three), surplus(false, &[4]));
        assert_eq!(Surplus::of(&members(), 4, &three), surplus(true, &[]));
        assert_eq!(Surplus::of(&members(), 7, &three), Surplus::default());
    }

    #[test]
    fn a_set_that_is_complete_or_stopped_keeps_all_members() {
        for size in [Size(0..5), Size(0..0)] {
            assert_eq!(Surplus::of(&members(), 4, &size), Surplus::default());
        }
    }
}

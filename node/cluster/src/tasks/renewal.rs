//! Renews this node's leases with the group leaders, and closes a group's sockets if renewal fails
//! for too long. (docs/internals/design.md, "Leases".)

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use roomcast_platform::edge;
use roomcast_proto::peer::{self, RenewRequest};
use roomcast_types::ids::NodeId;
use tokio::time::Instant;

use super::leaders::LeaderBalancer;
use crate::group::{Group, lease_length};
use crate::local::LocalGroups;
use crate::propose::lease::Renewal;

/// How often leases are renewed and checked. By default, it rounds to three heartbeats: 450 ms.
const RENEW_INTERVAL: Duration = Duration::from_millis(400);
/// After this long without a renewal, a gateway suspects that its upstream replica is partitioned.
/// It still has time to switch to another replica before the lease expires.
const SUSPECT_AFTER: Duration = Duration::from_millis(1500);
/// How long one renewal may take.
const RENEW_DEADLINE: Duration = Duration::from_millis(1500);

/// Runs until the node stops.
pub(crate) async fn run(local: Arc<LocalGroups>, balancer: Arc<LeaderBalancer>) {
    let mut has_warned = false;
    loop {
        for group in &local.groups {
            let level = group.feature_level();
            if level > local.supported_level && !has_warned {
                has_warned = true;
                tracing::warn!(
                    level,
                    "feature-level-max has no effect, because the cluster has a higher level"
                );
            }
            if group.lease.expire(group.with_state(lease_length)) {
                tracing::warn!(
                    group = group.id,
                    "no leader renewed this node's lease, so its clients in this group must \
                     reconnect to other nodes; run `roomcast status` to see why"
                );
                group.close_sockets().await;
            }
            group.lease.caught_up(applied_here(&local, group));
            if !group.lease.is_fresh(SUSPECT_AFTER) {
                local.consensus.suspect(group.id);
            }
        }
        renew_all(&local, &balancer);
        local.consensus.cadence().sleep(RENEW_INTERVAL).await;
    }
}

fn renew_all(local: &Arc<LocalGroups>, balancer: &Arc<LeaderBalancer>) {
    if local.consensus.is_stalled() {
        return;
    }
    let mut by_leader: BTreeMap<NodeId, Vec<Arc<Group>>> = BTreeMap::new();
    for group in &local.groups {
        let status = local.consensus.status(group.id);
        // A node with a low disk calls its leaders even without a lease to renew: the response
        // tells it whether it may take entries.
        if !is_renewable(group) && local.consensus.has_space() {
            continue;
        }
        if status.leading {
            let (sent, applied) = (Instant::now(), status.applied);
            let incarnation = group.pending.incarnation();
            let level = local.supported_level;
            let capacity = local.consensus.peers().memory.state_bytes() as u64;
            if is_renewable(group) && group.renew_as_leader(incarnation, level, capacity) {
                group.lease.renewed(Renewal { sent, applied }, applied);
            }
            group.set_leader_rejection(local.consensus.disk_trouble());
        } else if let Some(leader) = status.leader {
            by_leader.entry(leader).or_default().push(Arc::clone(group));
        }
    }
    for (leader, groups) in by_leader {
        edge::spawn(renew_at(
            Arc::clone(local),
            Arc::clone(balancer),
            leader,
            groups,
        ));
    }
}

/// A node that does not follow the log lets its lease expire, so that its clients move to others.
/// A migration precedes the first lease, so no operation has to check for one.
fn is_renewable(group: &Group) -> bool {
    group.pending.is_registered()
        && group.follows_log()
        && group.replica.migration.awaited().is_none()
}

async fn renew_at(
    local: Arc<LocalGroups>,
    balancer: Arc<LeaderBalancer>,
    leader: NodeId,
    groups: Vec<Arc<Group>>,
) {
    let peers = local.consensus.peers();
    let lease = |group: &Arc<Group>| peer::Lease {
        group: group.id,
        incarnation: group.pending.incarnation(),
        applied: 0,
    };
    let renewable = groups.iter().filter(|group| is_renewable(group));
    let request = RenewRequest {
        header: Some(peers.header(leader)),
        leases: renewable.map(lease).collect(),
        feature_level: local.supported_level,
        declines_leadership: balancer.declines(&local),
        leaders_rest_ms: balancer.pause_ms(),
        state_capacity: peers.memory.state_bytes() as u64,
    };
    let sent = Instant::now();
    let response = tokio::time::timeout(RENEW_DEADLINE, peers.renew(leader, request)).await;
    let Ok(Ok(response)) = response else {
        tracing::debug!(leader, "the leader did not respond to a lease renewal");
        return;
    };
    let peer::RenewResponse {
        renewed,
        refuses_events,
    } = response;
    // In the leader's message, "this node" means the leader.
    let refuses_events = refuses_events.replace("this node's", &format!("node {leader}'s"));
    let refuses = Some(refuses_events).filter(|reason| !reason.is_empty());
    for group in &groups {
        group.set_leader_rejection(refuses.clone());
        let consensus = &local.consensus;
        consensus.leader_rejects_events(group.id, refuses.is_some());
    }
    for lease in &renewed {
        let of = |group: &&Arc<Group>| {
            group.id == lease.group && group.pending.incarnation() == lease.incarnation
        };
        if let Some(group) = groups.iter().find(of) {
            let applied = lease.applied;
            let renewal = Renewal { sent, applied };
            group.lease.renewed(renewal, applied_here(&local, group));
        }
    }
    for group in groups.iter().filter(|_| local.consensus.is_gateway()) {
        // A mark follows shortly. Waiting for the next check would shorten the lease.
        let lease = renewed.iter().find(|lease| lease.group == group.id);
        let applied = lease.map_or(0, |lease| lease.applied);
        let mut status = local.consensus.watch(group.id);
        let marked = status.wait_for(|status| status.applied >= applied);
        drop(tokio::time::timeout_at(sent + RENEW_INTERVAL, marked).await);
        group.lease.caught_up(applied_here(&local, group));
    }
}

/// The last entry of a group that this node has applied.
fn applied_here(local: &LocalGroups, group: &Group) -> u64 {
    local.consensus.status(group.id).applied
}

//! Names the users of a scarce resource, for the rule `Overloaded`.

use roomcast_cluster::Cluster;
use roomcast_platform::admission::Turns;
use roomcast_platform::memory::Pool;
use roomcast_platform::metrics;
use roomcast_types::units::show_mebibytes;

use super::details::Evidence;
use super::hosts::NodeName;

/// The label of the memory for the replicated state.
const STATE: &str = "state";

/// Updates the gauges of each part of the memory.
pub(super) fn sample(cluster: &Cluster) {
    let set = |name: &'static str, used: f64, capacity: f64| {
        metrics::resource_bytes(name).set(used);
        metrics::resource_max_bytes(name).set(capacity);
    };
    for pool in cluster.memory().pools() {
        set(pool.name(), pool.used() as f64, pool.capacity() as f64);
        // An old peak would hide the owner that causes the next overload.
        pool.heaviest();
    }
    let own = cluster.memory().state_bytes() as u64;
    let capacity = state_capacity(cluster).map_or(own, |(capacity, _)| capacity);
    set(STATE, cluster.state_bytes() as f64, capacity as f64);
}

/// Describes who uses the resource in the label `resource`.
pub(super) fn details(evidence: &Evidence<'_>) -> Vec<String> {
    let Evidence { node, cluster, .. } = *evidence;
    let is_named = |resource: &str| evidence.label("resource") == Some(resource);
    if is_named(STATE) {
        return of_revocations(cluster)
            .into_iter()
            .chain(of_state(cluster))
            .collect();
    }
    let memory = cluster.memory();
    let pools = memory.pools().into_iter();
    // Operations wait for the log in the pool `writes`.
    let named = pools.filter(|pool| is_named(pool.name()));
    let named = named.chain(is_named("log").then_some(&memory.writes));
    let mut details = Vec::from_iter(named.filter_map(|pool| of_pool(node, pool)));
    let admission = &memory.admission;
    for gates in [&admission.batches, &admission.history] {
        let namespace = gates.last_rejected().filter(|_| is_named(gates.name()));
        details.extend(namespace.map(|it| format!("on node {node}, {it:?} was rejected last")));
    }
    let owner = admission
        .turns
        .last_delayed()
        .filter(|_| is_named(Turns::NAME));
    details.extend(owner.map(|it| format!("on node {node}, the input of {it:?} was delayed last")));
    details
}

fn of_pool(node: NodeName<'_>, pool: &Pool) -> Option<String> {
    let (owner, bytes) = pool.heaviest()?;
    let [bytes, capacity] = [bytes, pool.capacity()].map(|it| show_mebibytes(it as u64));
    let name = pool.name();
    Some(format!(
        "on node {node}, {owner:?} held {bytes} of the {capacity} for {name}"
    ))
}

/// The capacity in effect, and the node that determines it.
fn state_capacity(cluster: &Cluster) -> Option<(u64, u64)> {
    let groups = cluster.groups().iter();
    let limits = groups.filter_map(|it| it.with_state(|state| state.whole()?.memory_limit()));
    limits.map(|limit| (limit.capacity, limit.node_id)).max()
}

/// Names the revocations if they take over a quarter of the state.
fn of_revocations(cluster: &Cluster) -> Option<String> {
    let groups = cluster.groups().iter();
    let bytes =
        groups.filter_map(|it| it.with_state(|state| Some(state.whole()?.revocation_bytes())));
    let bytes: u64 = bytes.sum();
    (bytes > cluster.state_bytes() / 4)
        .then(|| format!("revocations take {} of the state", show_mebibytes(bytes)))
}

fn of_state(cluster: &Cluster) -> Option<String> {
    let (capacity, node) = state_capacity(cluster)?;
    let views = cluster
        .groups()
        .iter()
        .filter_map(|it| it.replica.whole_view());
    let heaviest = views.filter_map(|view| view.heaviest_namespace());
    let heaviest = heaviest.max_by_key(|it| it.event_bytes + it.session_bytes)?;
    let user = heaviest
        .heaviest_user
        .map(|user| format!("; its heaviest user is {user:?}"));
    Some(format!(
        "the state takes {} of the {} that node {node} has for it; namespace {:?} holds the most: \
         {} of events and {} of sessions{}",
        show_mebibytes(cluster.state_bytes()),
        show_mebibytes(capacity),
        heaviest.name,
        show_mebibytes(heaviest.event_bytes),
        show_mebibytes(heaviest.session_bytes),
        user.unwrap_or_default(),
    ))
}

//! Samples the engine's counters and the groups' status into the metrics once a second. The sizes
//! of the Raft log and the replicated state are sampled less often.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use roomcast_cluster::Cluster;
use roomcast_engine::{CloseReason, CounterValues, Engine};
use roomcast_platform::metrics::{self, Metrics};
use roomcast_platform::process;
use roomcast_types::ids::NodeId;

use crate::document::Documents;

const EVERY: Duration = Duration::from_secs(1);
/// The number of ticks between samples of the replicated state, which may have many namespaces.
const STATE_TICKS: u32 = 5;

/// Runs until the node stops. `round_trip_max` is the `peer-round-trip` setting.
pub(crate) async fn run(
    cluster: Arc<Cluster>,
    documents: Arc<Documents>,
    engine: Arc<Engine>,
    recorder: Metrics,
    round_trip_max: Duration,
    serves_clients: bool,
) {
    // Gateways take no part in elections, so the setting does not limit their round trips.
    metrics::peer_round_trip_max_seconds().set(match cluster.consensus().is_gateway() {
        true => f64::NAN,
        false => round_trip_max.as_secs_f64(),
    });
    metrics::build_info(env!("CARGO_PKG_VERSION")).set(1.0);
    let mut leaders = vec![None; cluster.groups().len()];
    let mut measured = BTreeSet::new();
    for tick in (0..STATE_TICKS).cycle() {
        if tick == 0 {
            states(&cluster);
            super::hidden_events::sample(&cluster);
        }
        process();
        super::overload::sample(&cluster);
        sample_health(&cluster, &documents, serves_clients);
        sessions(&engine.counters().values());
        groups(&cluster, &mut leaders);
        round_trips(&cluster, &mut measured);
        recorder.run_upkeep();
        cluster.consensus().cadence().sleep(EVERY).await;
    }
}

fn process() {
    metrics::memory_bytes().set(process::memory_bytes() as f64);
    let workers = tokio::runtime::Handle::current().metrics().num_workers();
    metrics::worker_threads().set(workers as f64);
    metrics::cpu_milliseconds().absolute(process::cpu_ms());
}

/// Updates the health metrics. Diagnostics also calls this, so that it never reports stale values.
pub(crate) fn sample_health(cluster: &Cluster, documents: &Documents, serves_clients: bool) {
    voters(cluster);
    metrics::broken_links().set(cluster.consensus().peers().broken_links().len() as f64);
    super::configuration::sample(documents);
    super::service::sample(cluster, documents, serves_clients);
    let mut groups = cluster.groups().iter();
    let is_splitting = groups.any(|group| group.with_state(|state| state.is_splitting()));
    metrics::split_unfinished().set(f64::from(u8::from(is_splitting)));
    for group in cluster.groups() {
        let held = f64::from(u8::from(group.holds_lease()));
        metrics::lease_held(group.id.to_string()).set(held);
        metrics::feature_level(group.id.to_string()).set(group.feature_level());
    }
}

fn voters(cluster: &Cluster) {
    let consensus = cluster.consensus();
    let (own, without_vote) = (consensus.node_id(), consensus.without_vote());
    let nodes = consensus.contacts().into_iter();
    let voters: Vec<_> = nodes
        .filter(|node| !without_vote.contains(&node.id))
        .collect();
    let up = voters.iter().filter(|node| node.id == own || node.is_up());
    metrics::voters().set(voters.len() as f64);
    metrics::voters_up().set(up.count() as f64);
}

/// A node that was `measured` before, and is down or removed now, gets the value NaN.
fn round_trips(cluster: &Cluster, measured: &mut BTreeSet<NodeId>) {
    let contacts = &cluster.consensus().peers().contacts;
    let mut stale = std::mem::take(measured);
    for member in cluster.consensus().members() {
        if let Some(round_trip) = contacts.round_trip(member.id) {
            metrics::peer_round_trip_seconds(member.id.to_string()).set(round_trip.as_secs_f64());
            stale.remove(&member.id);
            measured.insert(member.id);
        }
    }
    for node in stale {
        metrics::peer_round_trip_seconds(node.to_string()).set(f64::NAN);
    }
}

fn sessions(values: &CounterValues) {
    metrics::sessions().set(values.open() as f64);
    metrics::session_opens().absolute(values.opened);
    for (reason, count) in CloseReason::ALL.iter().zip(values.closed) {
        metrics::session_closes(reason.label()).absolute(count);
    }
    metrics::handshakes_refused("for_now").absolute(values.refused);
    metrics::handshakes_refused("malformed").absolute(values.bad_handshakes);
    metrics::connections_refused().absolute(values.connections_refused);
    metrics::messages_in().absolute(values.messages_in);
    metrics::bytes_in().absolute(values.bytes_in);
    metrics::frames_out().absolute(values.frames_out);
    metrics::bytes_out().absolute(values.bytes_out);
    metrics::writes().absolute(values.writes);
    metrics::outbox_full().absolute(values.outbox_full);
}

fn states(cluster: &Cluster) {
    let (disk, memory) = cluster.consensus().log_size();
    metrics::log_disk_bytes().set(disk as f64);
    metrics::log_memory_bytes().set(memory as f64);
    for group in cluster.groups() {
        let label = group.id.to_string();
        // A gateway reports the values of an empty state.
        let view = group.replica.whole_view().unwrap_or_default();
        let counts = view.counts();
        metrics::backlog(label.clone()).set(f64::from(u8::from(view.has_backlog())));
        metrics::events_kept(label.clone()).set(counts.events as f64);
        metrics::events_kept_bytes(label.clone()).set(counts.event_bytes as f64);
        metrics::events_spared(label.clone()).set(counts.spared as f64);
        metrics::subscribers(label.clone()).set(counts.subscribers as f64);
        metrics::revocations(label.clone()).set(view.revocation_count() as f64);
        metrics::fence_bytes(label.clone()).set(view.fences().bytes() as f64);
        metrics::lifecycle_records(label.clone()).set(view.record_count() as f64);
        let lag = Duration::from_micros(view.lag_us());
        metrics::acknowledge_lag_seconds(label).set(lag.as_secs_f64());
    }
}

fn groups(cluster: &Cluster, leaders: &mut [Option<u64>]) {
    for (group, known) in cluster.groups().iter().zip(leaders) {
        let status = cluster.consensus().status(group.id);
        let label = group.id.to_string();
        metrics::applied_index(label.clone()).set(status.applied as f64);
        metrics::apply_longest_seconds(label.clone()).set(group.longest_apply().as_secs_f64());
        let held = group.with_state(|state| state.held_count());
        metrics::sessions_held(label.clone()).set(held as f64);
        metrics::gateway_update_bytes(label.clone()).set(group.gateway_update_bytes() as f64);
        metrics::log_first_index(label.clone()).set(status.first as f64);
        metrics::leading(label.clone()).set(f64::from(u8::from(status.leading)));
        if status.leader.is_some() && status.leader != *known {
            metrics::leader_changes(label).increment(1);
            *known = status.leader;
        }
    }
}

//! The metrics that say whether clients are served. The critical alerts about clients use them.

use roomcast_cluster::Cluster;
use roomcast_platform::metrics;
use roomcast_platform::outages::{Activity, Outage};

use super::details::Evidence;
use crate::document::Documents;

/// The activities of `roomcast_failing_namespaces`.
const ACTIVITIES: [Activity; 3] = [Activity::Connect, Activity::Publish, Activity::Call];
/// The namespaces that one node names in a problem.
const NAMED_MAX: usize = 5;

/// `serves_clients` is false for the role `core`.
pub(super) fn sample(cluster: &Cluster, documents: &Documents, serves_clients: bool) {
    let outages = &cluster.memory().admission.outages;
    let is_ready = cluster.ready().is_ok() && documents.ready().is_ok();
    metrics::ready().set(f64::from(u8::from(is_ready)));
    // Load balancers send the clients of a node that is not ready to the other nodes.
    if !is_ready {
        outages.clear();
    }
    let is_open = outages.current(Activity::Handshake).is_empty();
    metrics::accepting_clients().set(match serves_clients {
        true => f64::from(u8::from(is_ready && is_open)),
        // Prometheus may scrape only the members, and must not conclude that no gateway serves.
        false if is_ready && !cluster.consensus().peers().gateways().is_empty() => f64::NAN,
        false => 0.0,
    });
    for activity in ACTIVITIES {
        let count = outages.current(activity).len();
        metrics::failing_namespaces(activity.label()).set(count as f64);
    }
}

/// Names the namespaces in which the activity of the label `operation` fails.
pub(super) fn failing(evidence: &Evidence<'_>) -> Vec<String> {
    let mut activities = ACTIVITIES.into_iter();
    let activity = activities.find(|it| evidence.label("operation") == Some(it.label()));
    let outages = &evidence.cluster.memory().admission.outages;
    let mut found = activity.map_or(Vec::new(), |activity| outages.current(activity));
    found.sort_by_key(|outage| std::cmp::Reverse(outage.duration));
    let more = found.len().saturating_sub(NAMED_MAX);
    let node = evidence.node;
    let sentence = |outage: Outage| match outage.namespace {
        Some(namespace) => format!("in {namespace:?} on node {node}: {}", outage.reason),
        None => format!("in all namespaces on node {node}: {}", outage.reason),
    };
    let mut sentences: Vec<String> = found.into_iter().take(NAMED_MAX).map(sentence).collect();
    sentences.extend((more > 0).then(|| format!("in {more} more namespaces on node {node}")));
    sentences
}

/// Says why a ready node accepts no clients.
pub(super) fn not_accepting(evidence: &Evidence<'_>) -> Vec<String> {
    let node = evidence.node;
    let sentence = |outage: Outage| format!("node {node} rejects handshakes: {}", outage.reason);
    let outages = &evidence.cluster.memory().admission.outages;
    let found = outages.current(Activity::Handshake).into_iter();
    found.map(sentence).collect()
}

//! What a node knows about a problem in addition to its metric. A rule names its function.

use std::collections::BTreeSet;

use roomcast_cluster::Cluster;
use roomcast_platform::denials::{self, Denial};

use super::gateways::GatewayWatch;
use super::hosts::NodeName;
use super::reading::Reading;
use super::round_trips::RoundTrip;
use crate::document::DocumentStatus;
use crate::socketio::INVALID_NAMESPACE;

/// The latest rejections whose namespaces a problem names.
const UNSERVED_NAMED_MAX: usize = 5;

/// The input of a rule's function for details.
pub(super) struct Evidence<'a> {
    /// The node that has detected the problem.
    pub(super) node: NodeName<'a>,
    /// The labels of the sample for which the rule holds.
    pub(super) labels: &'a [(String, String)],
    pub(super) now: &'a Reading,
    pub(super) cluster: &'a Cluster,
    pub(super) gateways: &'a GatewayWatch,
    pub(super) document: Option<&'a DocumentStatus>,
    /// The keys that have changed in the node's configuration file.
    pub(super) awaiting_restart: &'a [String],
}

impl Evidence<'_> {
    pub(super) fn label(&self, name: &str) -> Option<&str> {
        let found = self.labels.iter().find(|(label, _)| label == name);
        found.map(|(_, value)| value.as_str())
    }

    /// Adopts a reason from a lower crate, which calls its node "this node".
    pub(super) fn reason(&self, reason: Option<String>) -> Vec<String> {
        Vec::from_iter(reason.map(|reason| self.node.as_subject_of(&reason)))
    }
}

pub(super) fn none(_: &Evidence<'_>) -> Vec<String> {
    Vec::new()
}

pub(super) fn not_ready(evidence: &Evidence<'_>) -> Vec<String> {
    evidence.reason(evidence.cluster.ready().err())
}

pub(super) fn disk_damaged(evidence: &Evidence<'_>) -> Vec<String> {
    evidence.cluster.consensus().damaged_files()
}

pub(super) fn damage_found(Evidence { node, now, .. }: &Evidence<'_>) -> Vec<String> {
    let found = now.sum("roomcast_damage_found_total").unwrap_or(0.0);
    let repaired = now.sum("roomcast_damage_repaired_total").unwrap_or(0.0);
    vec![format!(
        "node {node} has repaired {repaired} of {found} damaged files"
    )]
}

pub(super) fn disk_in_doubt(evidence: &Evidence<'_>) -> Vec<String> {
    evidence.reason(evidence.cluster.consensus().doubt())
}

pub(super) fn other_cluster(evidence: &Evidence<'_>) -> Vec<String> {
    evidence.reason(evidence.cluster.consensus().other_cluster())
}

pub(super) fn broken_links(Evidence { node, cluster, .. }: &Evidence<'_>) -> Vec<String> {
    let links = cluster.consensus().peers().broken_links();
    links.iter().map(|link| node.as_subject_of(link)).collect()
}

pub(super) fn pending_change(evidence: &Evidence<'_>) -> Vec<String> {
    Vec::from_iter(evidence.cluster.consensus().pending_change())
}

pub(super) fn events_lost(evidence: &Evidence<'_>) -> Vec<String> {
    let groups = evidence.cluster.groups().iter();
    groups
        .flat_map(|group| group.replica.recent_losses())
        .collect()
}

pub(super) fn events_hidden(evidence: &Evidence<'_>) -> Vec<String> {
    vec![super::hidden_events::detail(evidence.now)]
}

pub(super) fn gateway_down(evidence: &Evidence<'_>) -> Vec<String> {
    evidence.gateways.lost()
}

pub(super) fn unserved(_: &Evidence<'_>) -> Vec<String> {
    let is_unserved = |denial: &Denial| denial.message == INVALID_NAMESPACE;
    let recent = denials::recent(UNSERVED_NAMED_MAX, is_unserved).into_iter();
    let names: BTreeSet<String> = recent.filter_map(|it| it.caller.namespace).collect();
    let sentence = |name| format!("a client has asked for {name:?}");
    names.into_iter().map(sentence).collect()
}

pub(super) fn slow_peer(Evidence { node, now, .. }: &Evidence<'_>) -> Vec<String> {
    let trips = RoundTrip::all(node.id, now).into_iter();
    trips.filter_map(|trip| trip.excess(*node)).collect()
}

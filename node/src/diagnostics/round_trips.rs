//! The round trips from a node to the members, read from its metrics.

use roomcast_types::ids::NodeId;
use serde::{Deserialize, Serialize};

use super::hosts::NodeName;
use super::reading::{Reading, Sample};

/// A measured round trip.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct RoundTrip {
    /// The node that measured it.
    pub(crate) from: NodeId,
    pub(crate) to: NodeId,
    pub(crate) ms: f64,
    /// The `peer-round-trip` setting of the node `from`; `None` for a gateway.
    pub(crate) max_ms: Option<f64>,
}

impl RoundTrip {
    /// The round trips that `node` has measured.
    pub(super) fn all(node: NodeId, now: &Reading) -> Vec<Self> {
        let milliseconds = |seconds: f64| (seconds * 1e6).round() / 1e3;
        let max = now.sum("roomcast_peer_round_trip_max_seconds");
        let round_trip = |sample: &Sample| {
            Some(Self {
                from: node,
                to: sample.label("peer")?.parse().ok()?,
                ms: milliseconds(sample.value),
                max_ms: max.filter(|max| *max > 0.0).map(milliseconds),
            })
        };
        let samples = now.of_metric("roomcast_peer_round_trip_seconds");
        let measured = samples.filter(|sample| !sample.value.is_nan());
        measured.filter_map(round_trip).collect()
    }

    /// Describes the round trip if it exceeds the setting. `from` names the node that measured it.
    pub(super) fn excess(&self, from: NodeName<'_>) -> Option<String> {
        let Self { to, ms, .. } = self;
        let max = self.max_ms.filter(|max| ms > max)?;
        Some(format!(
            "node {from} to node {to}: {ms:.1} ms; peer-round-trip is {max} ms"
        ))
    }
}

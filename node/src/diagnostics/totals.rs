//! A node's connection and traffic totals since it started.

use serde::{Deserialize, Serialize};

use super::reading::Reading;

/// The totals of one node.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Totals {
    pub(crate) uptime_s: f64,
    pub(crate) sessions: f64,
    pub(crate) opened: f64,
    pub(crate) closed: f64,
    pub(crate) packets_in: f64,
    pub(crate) packets_out: f64,
    pub(crate) bytes_in: f64,
    pub(crate) bytes_out: f64,
}

impl Totals {
    pub(super) fn of(reading: &Reading, uptime_s: f64) -> Self {
        let sum = |metric: &str| reading.sum(metric).unwrap_or(0.0);
        Self {
            uptime_s,
            sessions: sum("roomcast_sessions"),
            opened: sum("roomcast_session_opens_total"),
            closed: sum("roomcast_session_closes_total"),
            packets_in: sum("roomcast_messages_in_total"),
            packets_out: sum("roomcast_frames_out_total"),
            bytes_in: sum("roomcast_in_bytes_total"),
            bytes_out: sum("roomcast_out_bytes_total"),
        }
    }
}

//! The bounded queue of spans that wait for export.

use std::sync::OnceLock;

use tokio::sync::mpsc;

use super::otlp::Span;
use crate::metrics;

pub(super) static SPANS: OnceLock<mpsc::Sender<Span>> = OnceLock::new();

/// Queues a span for export, or drops it if the queue is full.
pub(super) fn send(span: Span) {
    let is_queued = SPANS
        .get()
        .is_some_and(|spans| spans.try_send(span).is_ok());
    if !is_queued {
        metrics::spans("dropped").increment(1);
    }
}

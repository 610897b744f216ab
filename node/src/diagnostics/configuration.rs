//! Reports the state of the document, and the local settings that wait for a restart.

use roomcast_platform::metrics;

use super::details::Evidence;
use crate::config::SettingDigests;
use crate::document::Documents;

/// What a node knows about its own settings.
#[derive(Debug, Default)]
pub(super) struct LocalSettings {
    /// The settings with which the node started.
    pub(super) digests: SettingDigests,
    /// The keys whose text in the configuration file has changed since then.
    pub(super) awaiting_restart: Vec<String>,
}

/// Updates the metrics of the document.
pub(super) fn sample(documents: &Documents) {
    let status = documents.status();
    metrics::document_version().set(status.version as f64);
    metrics::document_loaded().set(f64::from(documents.live().get().is_some()));
    metrics::document_old_secret().set(f64::from(status.has_old_secret));
    metrics::limits_pending().set(status.pending.len() as f64);
}

pub(super) fn no_document(evidence: &Evidence<'_>) -> Vec<String> {
    evidence.reason(evidence.document.and_then(|it| it.problem.clone()))
}

pub(super) fn pending_limits(evidence: &Evidence<'_>) -> Vec<String> {
    let pending = evidence.document.into_iter().flat_map(|it| &it.pending);
    pending
        .map(|it| format!("{} is still {} instead of {}", it.key, it.value, it.wanted))
        .collect()
}

pub(super) fn awaiting_restart(evidence: &Evidence<'_>) -> Vec<String> {
    let (node, keys) = (evidence.node, evidence.awaiting_restart.join(", "));
    Vec::from_iter((!keys.is_empty()).then(|| format!("node {node}: {keys}")))
}

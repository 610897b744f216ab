//! `roomcast alerts`: prints the alerting rules.

/// Print the alerting rules for Prometheus, without contacting a node
#[derive(Debug, clap::Args)]
pub(super) struct Args {}

pub(super) fn run() -> String {
    crate::diagnostics::alert_rules().trim_end().to_owned()
}

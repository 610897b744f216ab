//! The alert rules. They drive both `roomcast status` and the Prometheus rule file.
//!
//! - `table`: all rules.
//!
//! A rule is an error only if clients are affected or data is at risk. The rules about clients look
//! at outcomes (see `node/src/diagnostics/service.rs`), so the possible causes are only warnings.

mod table;

pub(crate) use table::RULES;

use super::details::{self, Evidence};
use super::hosts::NodeName;

/// The severity of a problem.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, serde::Serialize, serde::Deserialize,
)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
pub(crate) enum Level {
    /// Clients are affected, or data is at risk. Prometheus calls this `critical`.
    Error,
    /// An operator should investigate during working hours.
    Warning,
}

/// The condition under which a rule holds.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Condition {
    /// A gauge is above this value.
    Above(f64),
    /// A gauge is below this value.
    Below(f64),
    /// A gauge is not 1. NaN leaves the decision to the other nodes.
    Unset,
    /// A gauge equals this value.
    Equal(f64),
    /// A counter has increased by more than this in five minutes.
    Increased(f64),
    /// A gauge exceeds this fraction of another gauge.
    FractionAbove(f64, &'static str),
    /// A gauge is at most this fraction of another gauge.
    FractionAtMost(f64, &'static str),
    /// No node reports the metric. Only Prometheus can detect this.
    Absent,
}

/// The nodes on which a condition must hold.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RuleScope {
    /// Each node raises its own alert.
    Node,
    /// The cluster raises one alert if any node meets the condition.
    AnyNode,
    /// The cluster raises one alert if all nodes that respond meet the condition. One isolated
    /// node therefore cannot raise it.
    EveryNode,
}

/// One alert rule.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Rule {
    /// The alert's name, without the `Roomcast` prefix.
    pub name: &'static str,
    /// The severity.
    pub level: Level,
    /// The metric that the condition applies to.
    pub metric: &'static str,
    /// Restricts the rule to samples with this label value. `!a|b` matches all values except `a`
    /// and `b`.
    pub label: Option<(&'static str, &'static str)>,
    /// The condition.
    pub condition: Condition,
    /// The nodes on which the condition must hold.
    pub scope: RuleScope,
    /// How many minutes the condition must hold before Prometheus fires the alert.
    pub minutes: u32,
    /// What is wrong. `{label}` is replaced by the label's value, and in `roomcast status` "this
    /// node" is replaced by the node's id.
    pub what: &'static str,
    /// What the operator can do about it.
    pub help: &'static str,
    /// The manual page with details, relative to `docs/`.
    pub see: &'static str,
    /// Returns the sentences that name the nodes, groups or addresses concerned.
    pub(super) details: fn(&Evidence<'_>) -> Vec<String>,
    /// Rules that can hold on any node as a consequence of this one.
    pub effects: &'static [&'static str],
    /// Rules that can hold on the same node as a consequence of this one.
    pub local_effects: &'static [&'static str],
}

/// A warning, with the defaults of all other fields.
const fn rule(name: &'static str, metric: &'static str, condition: Condition) -> Rule {
    Rule {
        name,
        level: Level::Warning,
        metric,
        label: None,
        condition,
        scope: RuleScope::Node,
        minutes: 1,
        what: "",
        help: "",
        see: "",
        details: details::none,
        effects: &[],
        local_effects: &[],
    }
}

impl Rule {
    /// The rule with this name.
    pub(super) fn named(name: &str) -> Option<&'static Self> {
        RULES.iter().find(|rule| rule.name == name)
    }

    /// Whether the rule applies to a sample with these labels.
    pub(super) fn matches_labels(&self, label: impl Fn(&str) -> Option<String>) -> bool {
        let Some((name, value)) = self.label else {
            return true;
        };
        let found = label(name).unwrap_or_default();
        match value.strip_prefix('!') {
            Some(others) => !others.split('|').any(|other| found == other),
            None => found == value,
        }
    }

    /// The `what` text with the node and the label values filled in.
    pub(super) fn summary(&self, node: NodeName<'_>, labels: &[(String, String)]) -> String {
        let mut text = node.as_subject_of(self.what);
        for (name, value) in labels {
            text = text.replace(&format!("{{{name}}}"), value);
        }
        text
    }
}

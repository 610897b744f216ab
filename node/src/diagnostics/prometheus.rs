//! Renders the alert rules as a Prometheus rule file.
//!
//! The tests also generate the manual's tables of alerts and metrics.

use roomcast_platform::metrics::METRICS;

use super::rules::{Condition, Level, RULES, Rule, RuleScope};

/// The labels by which Prometheus setups usually tell clusters apart.
const CLUSTER_LABELS: [&str; 3] = ["cluster", "namespace", "job"];

/// Returns the contents of the rule file.
pub(crate) fn alert_rules() -> String {
    let head = "# Alert rules for Prometheus, as `roomcast alerts` prints them.\n\
                groups:\n  - name: roomcast\n    rules:\n";
    let rules = RULES.iter().map(alert);
    head.to_owned() + &rules.collect::<String>()
}

fn alert(rule: &Rule) -> String {
    let severity = match rule.level {
        Level::Error => "critical",
        Level::Warning => "warning",
    };
    let quoted = |text: &str| serde_json::to_string(text).expect("a string serializes to JSON");
    let summary = quoted(&rule.what.replace('{', "{{ $labels.").replace('}', " }}"));
    let help = quoted(&format!("{}; see docs/{}", rule.help, rule.see));
    let Rule {
        name, minutes, see, ..
    } = rule;
    let expression = quoted(&expression(rule));
    format!(
        "      - alert: Roomcast{name}\n        \
                 expr: {expression}\n        \
                 for: {minutes}m\n        \
                 labels:\n          \
                   severity: {severity}\n        \
                 annotations:\n          \
                   summary: {summary}\n          \
                   description: {help}\n          \
                   manual: \"{see}\"\n"
    )
}

/// The rule in PromQL. Samples that differ only in labels that the summary omits raise one alert.
fn expression(rule: &Rule) -> String {
    let is_shown = |label: &&str| rule.what.contains(&format!("{{{label}}}"));
    let (shown, omitted): (Vec<&str>, Vec<&str>) =
        labels(rule.metric).iter().copied().partition(is_shown);
    let cluster = [&CLUSTER_LABELS[..], &shown].concat().join(", ");
    let (value, comparison) = condition(rule);
    match rule.scope {
        RuleScope::Node if omitted.is_empty() => format!("{value}{comparison}"),
        RuleScope::Node => format!("max without ({}) ({value}{comparison})", omitted.join(", ")),
        RuleScope::AnyNode => format!("max by ({cluster}) ({value}{comparison})"),
        // These rules hold for low values. `max` ignores NaN.
        RuleScope::EveryNode => format!("max by ({cluster}) ({value}){comparison}"),
    }
}

/// The condition for one node: a value, and the comparison that follows it.
fn condition(rule: &Rule) -> (String, String) {
    let label = rule
        .label
        .map(|(name, value)| match value.strip_prefix('!') {
            Some(others) => format!("{{{name}!~\"{others}\"}}"),
            None => format!("{{{name}=\"{value}\"}}"),
        });
    let series = format!("{}{}", rule.metric, label.unwrap_or_default());
    match rule.condition {
        Condition::Above(bound) => (series, format!(" > {bound}")),
        Condition::Below(bound) => (series, format!(" < {bound}")),
        Condition::Unset => (series, " < 1".to_owned()),
        Condition::Equal(value) => (series, format!(" == {value}")),
        Condition::Increased(by) if labels(rule.metric).is_empty() => {
            (format!("increase({series}[5m])"), format!(" > {by}"))
        }
        // A labelled counter first appears with a nonzero value, which `increase` does not count.
        Condition::Increased(by) => {
            let new = format!("({series} unless {series} offset 5m) > {by}");
            // Do not fire just because Prometheus has only started to scrape the node.
            let since = "and on (instance) roomcast_build_info offset 5m";
            let increase = format!("increase({series}[5m])");
            (increase, format!(" > {by} or {new} {since}"))
        }
        Condition::FractionAtMost(part, of) => (fraction(rule, &series, of), format!(" <= {part}")),
        Condition::FractionAbove(part, of) => (fraction(rule, &series, of), format!(" > {part}")),
        Condition::Absent => (format!("absent({series})"), String::new()),
    }
}

/// A node whose `whole` is 0 has no such limit.
fn fraction(rule: &Rule, series: &str, whole: &str) -> String {
    let own = labels(rule.metric);
    match own == labels(whole) {
        true => format!("{series} / ({whole} > 0)"),
        false => {
            let own = own.join(", ");
            format!("{series} / ignoring ({own}) group_left () ({whole} > 0)")
        }
    }
}

fn labels(metric: &str) -> &'static [&'static str] {
    let known = METRICS.iter().find(|known| known.name == metric);
    known.map_or(&[], |known| known.labels)
}

#[cfg(test)]
mod tests;

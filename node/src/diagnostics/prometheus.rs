//! Renders the alert rules as a Prometheus rule file.
//!
//! The tests also generate the manual's tables of alerts and metrics.

use roomcast_platform::metrics::METRICS;

use super::rules::{Condition, Level, RULES, Rule};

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
    let Rule { name, minutes, .. } = rule;
    let expression = quoted(&expression(rule));
    format!(
        "      - alert: Roomcast{name}\n        \
                 expr: {expression}\n        \
                 for: {minutes}m\n        \
                 labels:\n          \
                   severity: {severity}\n        \
                 annotations:\n          \
                   summary: {summary}\n          \
                   description: {help}\n"
    )
}

/// The rule in PromQL.
fn expression(rule: &Rule) -> String {
    let label = rule
        .label
        .map(|(name, value)| match value.strip_prefix('!') {
            Some(others) => format!("{{{name}!~\"{others}\"}}"),
            None => format!("{{{name}=\"{value}\"}}"),
        });
    let series = format!("{}{}", rule.metric, label.unwrap_or_default());
    match rule.condition {
        Condition::Above(bound) => format!("{series} > {bound}"),
        Condition::Below(bound) => format!("{series} < {bound}"),
        Condition::Equal(value) => format!("{series} == {value}"),
        Condition::Increased(by) if !has_labels(rule.metric) => {
            format!("increase({series}[5m]) > {by}")
        }
        // A labelled counter first appears with a nonzero value, which `increase` does not count.
        Condition::Increased(by) => {
            let new = format!("({series} unless {series} offset 5m) > {by}");
            // Do not fire just because Prometheus has only started to scrape the node.
            let since = "and on (instance) roomcast_build_info offset 5m";
            format!("increase({series}[5m]) > {by} or {new} {since}")
        }
        Condition::FractionAtMost(part, of) => format!("{series} / {of} <= {part}"),
        Condition::Absent => format!("absent({series})"),
        Condition::FractionAbove(part, of) if has_labels(rule.metric) => {
            let labels = labels(rule.metric).join(", ");
            format!("{series} / ignoring ({labels}) group_left {of} > {part}")
        }
        Condition::FractionAbove(part, of) => format!("{series} / {of} > {part}"),
    }
}

fn labels(metric: &str) -> &'static [&'static str] {
    let known = METRICS.iter().find(|known| known.name == metric);
    known.map_or(&[], |known| known.labels)
}

fn has_labels(metric: &str) -> bool {
    !labels(metric).is_empty()
}

#[cfg(test)]
mod tests;

//! Renders the alert rules as a Prometheus rule file.
//!
//! The tests also generate the manual's tables of alerts and metrics.

use roomcast_base::metrics::METRICS;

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
mod tests {
    use std::fmt::Write as _;
    use std::path::{Path, PathBuf};

    use roomcast_base::metrics::Kind;

    use super::*;

    /// If this variable is set, the tests rewrite the generated files. Review the diff.
    const REWRITE: &str = "ROOMCAST_REWRITE_PAGES";

    fn root() -> PathBuf {
        Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
    }

    /// Asserts that the part of `file` between `from` and `to` equals `generated`.
    fn check(file: &str, from: &str, to: &str, generated: &str) {
        let path = root().join(file);
        let text = std::fs::read_to_string(&path).unwrap();
        let start = text.find(from).expect("the line before") + from.len();
        let end = text[start..].find(to).map_or(text.len(), |end| start + end);
        if text[start..end] == *generated {
            return;
        }
        assert!(
            std::env::var_os(REWRITE).is_some(),
            "{file} is out of date: run this test with {REWRITE}=1"
        );
        let rewritten = format!("{}{generated}{}", &text[..start], &text[end..]);
        std::fs::write(path, rewritten).unwrap();
    }

    #[test]
    fn the_chart_has_the_rules() {
        let rules = alert_rules();
        let (first, rest) = rules.split_once('\n').unwrap();
        check("helm/files/alerts.yaml", &format!("{first}\n"), "\0", rest);
    }

    #[test]
    fn the_docs_have_every_rule_and_what_helps() {
        let mut table = String::new();
        for rule in RULES {
            let page = rule.see.split('#').next().unwrap();
            let link = format!("../{}", rule.see);
            let what = rule.what.replace(['{', '}'], "`");
            writeln!(
                table,
                "| `Roomcast{}` | {what} | {} ([{page}]({link})) |",
                rule.name, rule.help
            )
            .unwrap();
        }
        table.push('\n');
        let from = "| alert | what is wrong | what helps |\n|---|---|---|\n";
        check("docs/reference/alerts.md", from, "The log goes", &table);
    }

    #[test]
    fn the_docs_have_every_metric() {
        let mut table = String::new();
        for metric in METRICS {
            let kind = match metric.kind {
                Kind::Counter => "counter",
                Kind::Gauge => "gauge",
                Kind::Histogram => "histogram",
            };
            let labels: Vec<_> = metric.labels.iter().map(|of| format!("`{of}`")).collect();
            let (labels, help) = (labels.join(", "), metric.help.replace('|', "\\|"));
            writeln!(table, "| `{}` | {kind} | {labels} | {help} |", metric.name).unwrap();
        }
        let from = "| metric | kind | labels | what it tells |\n|---|---|---|---|\n";
        check("docs/reference/metrics.md", from, "\0", &table);
    }

    #[test]
    fn rules_are_about_metrics_and_labels_that_there_are() {
        for rule in RULES {
            let find = |name: &str| METRICS.iter().find(|metric| metric.name == name);
            let metric = find(rule.metric).unwrap_or_else(|| panic!("{}", rule.metric));
            let is_counter = matches!(rule.condition, Condition::Increased(_));
            assert_eq!(metric.kind == Kind::Counter, is_counter, "{}", rule.name);
            if let Condition::FractionAbove(_, of) | Condition::FractionAtMost(_, of) =
                rule.condition
            {
                assert!(find(of).is_some(), "{of}");
            }
            let mut labels: Vec<&str> = rule.label.iter().map(|(name, _)| *name).collect();
            let parts = rule.what.split('{').skip(1);
            labels.extend(parts.filter_map(|part| part.split('}').next()));
            for label in labels {
                assert!(metric.labels.contains(&label), "{}: {label}", rule.name);
            }
            let page = rule.see.split('#').next().unwrap();
            assert!(root().join("docs").join(page).exists(), "{page}");
        }
    }
}

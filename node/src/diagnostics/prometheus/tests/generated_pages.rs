//! Generates the chart's alert rules, and the manual's tables of alerts and metrics.

use std::fmt::Write as _;

use roomcast_platform::metrics::{Kind, METRICS};

use crate::diagnostics::alert_rules;
use crate::diagnostics::rules::{Level, RULES};
use crate::testing::check_generated;

#[test]
fn the_chart_has_the_rules() {
    let rules = alert_rules();
    let (first, rest) = rules.split_once('\n').unwrap();
    check_generated("helm/files/alerts.yaml", &format!("{first}\n"), "\0", rest);
}

#[test]
fn the_docs_list_every_alert_rule_with_its_remedy() {
    for (level, head) in [
        (Level::Error, "critical alert"),
        (Level::Warning, "warning"),
    ] {
        let from = format!("\n| {head} | what is wrong | what helps |\n|---|---|---|\n");
        let table = table_of_rules(level);
        check_generated("docs/reference/alerts.md", &from, "\n\n", table.trim_end());
    }
}

fn table_of_rules(level: Level) -> String {
    let mut table = String::new();
    for rule in RULES.iter().filter(|rule| rule.level == level) {
        let page = rule.see.split('#').next().unwrap();
        let link = format!("../{}", rule.see);
        let what = rule.what.replace('`', "").replace(['{', '}'], "`");
        writeln!(
            table,
            "| `Roomcast{}` | {what} | {} ([{page}]({link})) |",
            rule.name, rule.help
        )
        .unwrap();
    }
    table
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
    let from = "\n|---|---|---|---|\n";
    check_generated("docs/reference/metrics.md", from, "\0", &table);
}

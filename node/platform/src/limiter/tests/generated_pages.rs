//! Writes the manual's tables from `limiter::table`.

use std::fmt::Write as _;

use crate::generated::check_generated;
use crate::limiter::fairness::Fairness;
use crate::limiter::limit::{ExcessMetric, Row, Size};
use crate::limiter::table;

/// Writes a number with separators. Every limit is below a million.
fn number(value: usize) -> String {
    match value / 1000 {
        0 => value.to_string(),
        thousands => format!("{thousands},{:03}", value % 1000),
    }
}

fn share(row: &Row) -> String {
    let capacity = match row.capacity {
        Size::Fixed(capacity) => number(capacity),
        Size::Setting(key) => format!("`{key}`"),
        Size::MemoryParts(parts) => format!("{parts}/32 of the memory"),
        Size::Derived(_, description) => description.to_owned(),
    };
    match row.fairness {
        Fairness::Each => capacity,
        Fairness::Fraction(divisor) => format!("1/{divisor} of {capacity}"),
        Fairness::Fair | Fairness::FairAfterUse => format!("A fair share of {capacity}"),
        Fairness::FairUpTo(max) => {
            format!("At most {}, as a fair share of {capacity}", number(max))
        }
    }
}

fn line(row: &Row, owner: &str) -> String {
    let metric = match row.metric {
        ExcessMetric::LimitsReached => format!("`limit=\"{}\"`", row.name),
        ExcessMetric::Overloads => format!("`resource=\"{}\"`", row.name),
        ExcessMetric::Waits => format!("`work=\"{}\"`", row.name),
        ExcessMetric::ByCaller(metric) => metric.to_owned(),
    };
    let (counts, share, action, file) = (row.counts, share(row), row.action, row.file);
    format!("| {metric} | [{counts}](../../node/{file}) | {owner} | {share} | {action} |")
}

#[test]
fn the_manual_lists_every_limit() {
    for (group, rows) in [
        ("CLIENT_LIMITS", table::CLIENT_LIMITS),
        ("PRESENCE_LIMITS", table::PRESENCE_LIMITS),
        ("SERVICE_LIMITS", table::SERVICE_LIMITS),
        ("MEMORY_POOLS", table::MEMORY_POOLS),
    ] {
        let mut text = "| Metric | Counts | Owner | One owner gets | Excess work |\n".to_owned();
        text.push_str("|---|---|---|---|---|");
        for (row, owner) in rows {
            write!(text, "\n{}", line(row, owner)).unwrap();
        }
        let marker = format!("<!-- `make generate` writes this table from {group}. -->\n\n");
        check_generated("docs/guides/rejections.md", &marker, "\n\n", &text);
    }
}

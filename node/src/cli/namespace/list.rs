//! `roomcast namespace list`: prints the usage of each namespace, and the fences.

use roomcast_platform::printable;
use serde::Deserialize;
use serde_json::Value;

use crate::cli::Failure;
use crate::cli::api_client::{ApiClient, encode};
use crate::cli::fences::{self, Fences, Rule, advise};
use crate::cli::text::{Align, aligned};
use crate::config::covers;

/// The fields of the response that are printed.
const COLUMNS: [&str; 9] = [
    "name",
    "connected",
    "away",
    "rooms",
    "events",
    "event_bytes",
    "memory_bytes",
    "subscribers",
    "fence",
];

#[derive(Debug, clap::Args)]
pub(super) struct Args {
    #[command(flatten)]
    client: ApiClient,
    /// Name of a namespace, or a prefix followed by `*`
    #[arg(value_name = "PATTERN", default_value = "*", value_parser = fences::pattern)]
    pattern: String,
    /// Numeric column to sort by, such as `memory_bytes`. The largest namespace comes first
    #[arg(long, value_name = "COLUMN", default_value = "name")]
    sort: String,
    /// Maximum number of namespaces, and of fences, to print
    #[arg(
        long,
        value_name = "N",
        default_value = "50",
        value_parser = clap::value_parser!(u16).range(1..=1000)
    )]
    limit: u16,
}

#[derive(Deserialize)]
struct Usage {
    namespaces: Vec<Value>,
    total: usize,
}

pub(super) async fn run(args: &Args) -> Result<String, Failure> {
    let (client, pattern, limit) = (&args.client, &args.pattern, args.limit);
    let mut fences = Fences::read(client).await?;
    let overlaps = |it: &Rule| covers(pattern, &it.pattern) || covers(&it.pattern, pattern);
    fences.rules.retain(overlaps);
    let (pattern, sort) = (encode(pattern), encode(&args.sort));
    let path = format!("/v1/namespaces?namespace={pattern}&sort={sort}&limit={limit}");
    let usage: Usage = client.decode(client.get(&path).await.map_err(advise)?)?;
    Ok(render(&usage, &fences, limit.into()))
}

fn render(usage: &Usage, fences: &Fences, limit: usize) -> String {
    let rows = usage.namespaces.iter().map(usage_row);
    let mut parts = vec![match usage.total {
        0 => "no matching namespace has sessions or data".to_owned(),
        total => table(COLUMNS, rows, total),
    }];
    if !fences.rules.is_empty() {
        let rows = fences.rules.iter().take(limit).map(fence_row);
        parts.push(table(["pattern", "state"], rows, fences.rules.len()));
    }
    if fences.pending > 0 {
        parts.push(fences::pending(fences.pending));
    }
    parts.join("\n\n")
}

fn usage_row(namespace: &Value) -> [String; 9] {
    COLUMNS.map(|column| match &namespace[column] {
        Value::Null => "-".to_owned(),
        Value::String(text) => text.clone(),
        number => number.to_string(),
    })
}

fn fence_row(rule: &Rule) -> [String; 2] {
    let mut state = match (rule.location.as_str(), rule.closed) {
        ("here", false) => "open".to_owned(),
        ("here", true) => "closed".to_owned(),
        (location, false) => location.to_owned(),
        (location, true) => format!("{location}, closed"),
    };
    if !rule.complete {
        state.push_str(" (incomplete: repeat the last command for this pattern)");
    }
    [printable::line(&rule.pattern), state]
}

/// Aligns the rows, and says so if they are fewer than `total`.
fn table<const N: usize>(
    header: [&str; N],
    rows: impl Iterator<Item = [String; N]>,
    total: usize,
) -> String {
    let rows = Vec::from_iter(rows);
    let mut lines = aligned(header.map(|title| (title, Align::Left)), &rows);
    let shown = rows.len();
    if shown < total {
        lines.push(format!(
            "showing {shown} of {total}; give a pattern, or raise --limit"
        ));
    }
    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_list_reports_omitted_rows_and_unfinished_changes() {
        let usage = Usage {
            namespaces: vec![json!({ "name": "/acme", "connected": 3, "fence": "closed" })],
            total: 9,
        };
        let rule = json!({
            "namespaces": "/a\n*", "closed": true, "location": "here", "complete": false
        });
        let fences = serde_json::from_value(json!({ "fences": [rule], "pending": 1 })).unwrap();
        let text = render(&usage, &fences, 1);
        for part in [
            "name   connected  away",
            "/acme  3          -",
            "closed\nshowing 1 of 9;",
            r"/a\u000a*  closed (incomplete",
            "in progress in 1 namespace",
        ] {
            assert!(text.contains(part), "{part} in\n{text}");
        }
    }
}

//! `roomcast explain`: explains why an event was not delivered, and lists rejections and slow
//! sockets.

use clap::ArgMatches;
use serde::Deserialize;
use serde_json::Value;

use super::OperatorError;
use super::asking::{ask, read};
use super::words::{age, escaped, push};
use crate::api::http::NodeReport;
use crate::diagnostics::{Explanation, Severity, SocketProgress};
use roomcast_base::denials::Denial;

/// The flags that select what to explain. Each has the name of its query parameter.
const ABOUT: [&str; 5] = ["namespace", "socket", "identity", "offset", "key"];

pub(super) async fn run(matches: &ArgMatches) -> Result<String, OperatorError> {
    if matches.get_flag("refused") {
        return everywhere(matches, "/v1/refused?limit=100", refused).await;
    }
    if matches.get_flag("slow") {
        return everywhere(matches, "/v1/slow?", slow).await;
    }
    let mut path = "/v1/explain?".to_owned();
    for name in ABOUT {
        if let Some(value) = matches.get_one::<String>(name) {
            let value: String = value.bytes().map(escaped).collect();
            push(&mut path, format_args!("{name}={value}&"));
        }
    }
    let value = ask(matches, path.trim_end_matches('&'), None).await?;
    if matches.get_flag("json") {
        return Ok(format!("{value:#}"));
    }
    Ok(told(&read(matches, value)?))
}

/// Formats one node's response as lines, each with a sort key.
type List = fn(&ArgMatches, Value) -> Result<Vec<(u64, String)>, OperatorError>;

/// Queries every reachable node and merges their lists.
async fn everywhere(matches: &ArgMatches, path: &str, list: List) -> Result<String, OperatorError> {
    let report: NodeReport = read(matches, ask(matches, "/v1/status", None).await?)?;
    let members = report.nodes.iter().filter(|node| node.up);
    let gateways = report.gateways.iter().map(|node| node.id);
    let lacks = |node, why: &str| format!("this list does not include node {node}: {why}");
    let down = report.nodes.iter().filter(|node| !node.up);
    let mut missing: Vec<String> = down
        .map(|node| lacks(node.id, "the node is down"))
        .collect();
    let mut lines = Vec::new();
    for node in members.map(|node| node.id).chain(gateways) {
        match ask(matches, &format!("{path}&node={node}"), None).await {
            Ok(answer) => lines.extend(list(matches, answer)?),
            // Continue with the other nodes, unless the token was rejected.
            Err(OperatorError::Refused { status, message }) if !matches!(status, 401 | 403) => {
                missing.push(lacks(node, &message));
            }
            Err(error) => return Err(error),
        }
    }
    if lines.is_empty() {
        if missing.is_empty() {
            return Ok("none".to_owned());
        }
        lines.push((0, "none on the reachable nodes".to_owned()));
    }
    lines.sort();
    let lines = lines.into_iter().map(|(_, line)| line).chain(missing);
    Ok(lines.collect::<Vec<_>>().join("\n"))
}

#[derive(Deserialize)]
struct Refused {
    refused: Vec<Denial>,
}

fn refused(matches: &ArgMatches, value: Value) -> Result<Vec<(u64, String)>, OperatorError> {
    let answer: Refused = read(matches, value)?;
    let line = |denial: Denial| {
        let asker = denial.asker;
        let who = asker.identity.or(asker.socket);
        let who = who.unwrap_or_else(|| "unknown client".to_owned());
        let place = asker.namespace.unwrap_or_else(|| "the API port".to_owned());
        let what = asker
            .event
            .map_or(String::new(), |name| format!(" {name:?}"));
        let (ago, code, message) = (age(denial.at_ms), denial.code, denial.message);
        let line = format!("{ago:>8} ago  {who} at {place}{what}: {message} ({code})");
        (denial.at_ms, line)
    };
    Ok(answer.refused.into_iter().map(line).collect())
}

#[derive(Deserialize)]
struct Slow {
    slow: Vec<SocketProgress>,
}

fn slow(matches: &ArgMatches, value: Value) -> Result<Vec<(u64, String)>, OperatorError> {
    let answer: Slow = read(matches, value)?;
    let line = |of: SocketProgress| {
        let who = of.identity.map_or(String::new(), |who| format!(" ({who})"));
        let line = format!(
            "{} {}{who} has been sent events up to offset {}",
            of.namespace, of.socket, of.delivered
        );
        (0, line)
    };
    Ok(answer.slow.into_iter().map(line).collect())
}

fn told(answer: &Explanation) -> String {
    let mut text = String::new();
    for line in &answer.lines {
        let when = line.at_ms.map_or("now".to_owned(), |at| age(at) + " ago");
        let sign = match line.level {
            Severity::Info => ' ',
            Severity::Warning => '!',
            Severity::Error => '✗',
        };
        push(&mut text, format_args!("{when:>12} {sign} {}\n", line.text));
    }
    if let Some(verdict) = &answer.verdict {
        push(&mut text, format_args!("{verdict}"));
    }
    text
}

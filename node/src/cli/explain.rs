//! `roomcast explain`: explains why an event was not delivered, and lists rejections and slow
//! sockets.

use clap::ArgGroup;
use roomcast_platform::denials::Denial;
use serde::Deserialize;
use serde_json::Value;

use super::api_client::ApiClient;
use super::error::OperatorError;
use super::text::{age, push};
use crate::api::http::NodeReport;
use crate::diagnostics::{Explanation, Severity, SocketProgress, explain_path};

/// The flags that conflict with `--refused` and `--slow`.
const SUBJECT_FLAGS: [&str; 5] = ["socket", "identity", "offset", "key", "json"];

/// Explain why an event was not delivered, for a socket, an identity or an event
#[derive(Debug, clap::Args)]
#[command(group = ArgGroup::new("about")
    .args(["socket", "identity", "offset", "key", "refused", "slow"])
    .multiple(true)
    .required(true))]
pub(super) struct Args {
    #[command(flatten)]
    client: ApiClient,
    /// Namespace of the socket, identity or event
    #[arg(long, value_name = "NAME", default_value = "/")]
    namespace: String,
    /// Explain delivery to the socket with this ID
    #[arg(long, value_name = "ID")]
    socket: Option<String>,
    /// Explain delivery to all sockets of this identity
    #[arg(long, value_name = "NAME")]
    identity: Option<String>,
    /// Explain delivery of the event at this offset
    #[arg(long, value_name = "OFFSET")]
    offset: Option<String>,
    /// Explain delivery of the event that was published with this idempotency key
    #[arg(long, value_name = "KEY")]
    key: Option<String>,
    /// List recent rejections on all nodes, with their reasons
    #[arg(long, conflicts_with_all = SUBJECT_FLAGS)]
    refused: bool,
    /// List the sockets that cannot keep up with their events
    #[arg(long, conflicts_with_all = SUBJECT_FLAGS)]
    slow: bool,
    /// Print JSON; not available with --refused or --slow
    #[arg(long)]
    json: bool,
}

pub(super) async fn run(args: &Args) -> Result<String, OperatorError> {
    let client = &args.client;
    if args.refused {
        return list_all_nodes(client, "/v1/refused?limit=100", denial_lines).await;
    }
    if args.slow {
        return list_all_nodes(client, "/v1/slow?", slow_lines).await;
    }
    let subject = [&args.socket, &args.identity, &args.offset, &args.key];
    let path = explain_path(&args.namespace, subject.map(Option::as_deref));
    let value = client.get(&path).await?;
    if args.json {
        return Ok(format!("{value:#}"));
    }
    Ok(format_explanation(&client.decode(value)?))
}

/// Formats one node's response as lines, each with a sort key.
type List = fn(&ApiClient, Value) -> Result<Vec<(u64, String)>, OperatorError>;

/// Queries every reachable node and merges their lists.
async fn list_all_nodes(
    client: &ApiClient,
    path: &str,
    list: List,
) -> Result<String, OperatorError> {
    let report: NodeReport = client.decode(client.get("/v1/status").await?)?;
    let members = report.nodes.iter().filter(|node| node.up);
    let gateways = report.gateways.iter().map(|node| node.id);
    let omitted = |node, why: &str| format!("this list does not include node {node}: {why}");
    let down = report.nodes.iter().filter(|node| !node.up);
    let mut missing: Vec<String> = down
        .map(|node| omitted(node.id, "the node is down"))
        .collect();
    let mut lines = Vec::new();
    for node in members.map(|node| node.id).chain(gateways) {
        match client.get(&format!("{path}&node={node}")).await {
            Ok(response) => lines.extend(list(client, response)?),
            // Continue with the other nodes, unless the token was rejected.
            Err(OperatorError::Refused { status, message }) if !matches!(status, 401 | 403) => {
                missing.push(omitted(node, &message));
            }
            Err(error) => return Err(error),
        }
    }
    if lines.is_empty() {
        if missing.is_empty() {
            return Ok("nothing to report".to_owned());
        }
        lines.push((0, "nothing to report on the reachable nodes".to_owned()));
    }
    lines.sort();
    let lines = lines.into_iter().map(|(_, line)| line).chain(missing);
    Ok(lines.collect::<Vec<_>>().join("\n"))
}

#[derive(Deserialize)]
struct DenialsResponse {
    refused: Vec<Denial>,
}

fn denial_lines(client: &ApiClient, value: Value) -> Result<Vec<(u64, String)>, OperatorError> {
    let response: DenialsResponse = client.decode(value)?;
    let line = |denial: Denial| {
        let caller = denial.caller;
        let who = caller.identity.or(caller.socket);
        let who = who.unwrap_or_else(|| "unknown client".to_owned());
        let location = caller
            .namespace
            .unwrap_or_else(|| "the API port".to_owned());
        let what = caller
            .event
            .map_or(String::new(), |name| format!(" {name:?}"));
        let (ago, code, message) = (age(denial.at_ms), denial.code, denial.message);
        let line = format!("{ago:>8} ago  {who} at {location}{what}: {message} ({code})");
        (denial.at_ms, line)
    };
    Ok(response.refused.into_iter().map(line).collect())
}

#[derive(Deserialize)]
struct SlowResponse {
    slow: Vec<SocketProgress>,
}

fn slow_lines(client: &ApiClient, value: Value) -> Result<Vec<(u64, String)>, OperatorError> {
    let response: SlowResponse = client.decode(value)?;
    let line = |of: SocketProgress| {
        let who = of.identity.map_or(String::new(), |who| format!(" ({who})"));
        let line = format!(
            "{} {}{who} has been sent events up to offset {}",
            of.namespace, of.socket, of.delivered
        );
        (0, line)
    };
    Ok(response.slow.into_iter().map(line).collect())
}

fn format_explanation(response: &Explanation) -> String {
    let mut text = String::new();
    for line in &response.lines {
        let when = line.at_ms.map_or("now".to_owned(), |at| age(at) + " ago");
        let sign = match line.level {
            Severity::Info => ' ',
            Severity::Warning => '!',
            Severity::Error => '✗',
        };
        push(&mut text, format_args!("{when:>12} {sign} {}\n", line.text));
    }
    if let Some(verdict) = &response.verdict {
        push(&mut text, format_args!("{verdict}"));
    }
    text
}

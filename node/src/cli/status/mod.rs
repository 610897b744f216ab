//! `roomcast status`: prints the cluster's problems with advice, and then the status of one node.
//!
//! - `problems`: formats the problems and derives the exit code.
//! - `usage`: reads each node's uptime and resources, and formats the state and the last backup.
//! - `document`: the document's version on each node.
//! - `nodes`: the tables of members and of gateways.

mod document;
mod nodes;
mod problems;
mod usage;

use std::io::Write as _;
use std::time::Duration;

use serde::Deserialize;

use self::problems::{exit_code, format_problems};
use self::usage::{UsageReader, Usages};
use super::api_client::ApiClient;
use super::error::OperatorError;
use super::text::push;
use crate::api::http::{GroupReport, NamespaceReport, NodeReport};
use crate::diagnostics::{NodeHost, Problems, RoundTrip, percent_encode};

/// The refresh interval of `--watch`.
const WATCH_EVERY: Duration = Duration::from_secs(2);
/// The escape sequence that clears a terminal and moves the cursor to the top.
const CLEAR: &str = "\x1b[2J\x1b[H";

/// Show the cluster's problems and the status of a node
#[derive(Debug, clap::Args)]
pub(super) struct Args {
    #[command(flatten)]
    client: ApiClient,
    /// Print JSON
    #[arg(long)]
    json: bool,
    /// Include a hash of each Raft group's state, to compare nodes. This can be slow
    #[arg(long)]
    hash: bool,
    /// Also show the Raft group that this namespace belongs to
    #[arg(long, value_name = "NAME")]
    namespace: Option<String>,
    /// Refresh every two seconds until interrupted
    #[arg(long, conflicts_with = "json")]
    watch: bool,
    /// Exit with 1 for an error, a broken link, or a node that is down or not ready, and with 3 for
    /// other warnings
    #[arg(long, conflicts_with = "watch")]
    check: bool,
}

/// The response of `/v1/status`, with the round trips and hosts from `/v1/problems`.
#[derive(Deserialize)]
struct StatusResponse {
    #[serde(flatten)]
    node: NodeReport,
    namespace: Option<NamespaceReport>,
    #[serde(default)]
    round_trips: Vec<RoundTrip>,
    #[serde(default)]
    hosts: Vec<NodeHost>,
}

/// The result of `roomcast status`.
#[derive(Debug, Default)]
pub(super) struct StatusOutput {
    /// What to print.
    pub(super) text: String,
    /// Always 0 without `--check`. With it, also 1 when the problems cannot be read.
    pub(super) exit_code: u8,
}

/// Runs `roomcast status`. With `--watch` it prints repeatedly until its output is closed.
pub(super) async fn run(args: &Args) -> Result<StatusOutput, OperatorError> {
    let mut usage = UsageReader::default();
    if !args.watch {
        return fetch(args, &mut usage).await;
    }
    loop {
        let text = match fetch(args, &mut usage).await {
            Ok(output) => output.text,
            // Keep watching: the node may be restarting.
            Err(error @ OperatorError::Request(_)) => error.to_string(),
            Err(error) => return Err(error),
        };
        let text = roomcast_platform::printable::lines(&text);
        let mut out = std::io::stdout().lock();
        let written = writeln!(out, "{CLEAR}{text}").and_then(|()| out.flush());
        drop(out);
        if written.is_err() {
            return Ok(StatusOutput::default());
        }
        tokio::time::sleep(WATCH_EVERY).await;
    }
}

async fn fetch(args: &Args, usage: &mut UsageReader) -> Result<StatusOutput, OperatorError> {
    let client = &args.client;
    let mut path = "/v1/status?".to_owned();
    if args.hash {
        path.push_str("hash=true&");
    }
    if let Some(namespace) = &args.namespace {
        path.push_str("namespace=");
        path.extend(namespace.bytes().map(percent_encode));
    }
    let mut value = client.get(&path).await?;
    // This can fail alone: the node may require a token for it.
    let response = client.get("/v1/problems").await;
    if let Ok(response) = &response {
        for key in [
            "problems",
            "unreached",
            "round_trips",
            "config_warnings",
            "hosts",
        ] {
            if let (Some(status), Some(list)) = (value.as_object_mut(), response.get(key)) {
                status.insert(key.to_owned(), list.clone());
            }
        }
    }
    let problems = response.and_then(|response| client.decode::<Problems>(response));
    let exit_code = match args.check {
        true => exit_code(problems.as_ref().ok()),
        false => 0,
    };
    let text = match args.json {
        true => format!("{value:#}"),
        false => {
            let response: StatusResponse = client.decode(value)?;
            let table = match usage.read(client, &response.node).await {
                Ok(usages) => table(&response, &usages),
                Err(why) => {
                    let table = table(&response, &Usages::new());
                    format!("{table}\nuptime, memory, disk, state and backup are unknown: {why}")
                }
            };
            format!("{}\n{table}", format_problems(problems.as_ref()))
        }
    };
    Ok(StatusOutput { text, exit_code })
}

fn table(response: &StatusResponse, usages: &Usages) -> String {
    let node = &response.node;
    let mut text = format!(
        "node {} of cluster {}, version {}",
        node.node_id, node.cluster_id, node.version
    );
    if let Some(zone) = &node.zone {
        push(&mut text, format_args!(", zone {zone}"));
    }
    match (&node.reason, node.ready) {
        (_, true) => text.push_str(", ready"),
        (Some(reason), false) => push(&mut text, format_args!(", not ready: {reason}")),
        (None, false) => text.push_str(", not ready"),
    }
    document::summary(&mut text, node, &response.hosts, usages);
    usage::summary(&mut text, node, usages);
    nodes::members(&mut text, node, &response.hosts, usages);
    round_trips(&mut text, node, &response.round_trips);
    nodes::gateways(&mut text, &node.gateways, &response.hosts, usages);
    groups(&mut text, &node.groups);
    for backend in &node.backends {
        push(
            &mut text,
            format_args!(
                "\nbackend {} on node {} serves {}; calls in progress: {}",
                backend.name,
                backend.node,
                backend.namespaces.join(" "),
                backend.open_calls
            ),
        );
    }
    if let Some(namespace) = &response.namespace {
        push(
            &mut text,
            format_args!(
                "\nnamespace {} is in group {}",
                namespace.name, namespace.group
            ),
        );
    }
    text
}

/// One line for each member, and one for the node that was asked if it is a gateway.
fn round_trips(text: &mut String, node: &NodeReport, all: &[RoundTrip]) {
    for trips in all.chunk_by(|a, b| a.from == b.from) {
        let RoundTrip { from, max_ms, .. } = trips[0];
        if from != node.node_id && node.nodes.iter().all(|member| member.id != from) {
            continue;
        }
        let one = |trip: &RoundTrip| format!("{:.1} ms to node {}", trip.ms, trip.to);
        let trips = trips.iter().map(one).collect::<Vec<_>>().join(", ");
        push(
            text,
            format_args!("\nround trips from node {from}: {trips}"),
        );
        if let Some(max_ms) = max_ms {
            push(text, format_args!(" (peer-round-trip is {max_ms} ms)"));
        }
    }
}

fn groups(text: &mut String, groups: &[GroupReport]) {
    let hashed = groups.iter().any(|group| !group.hash.is_empty());
    text.push_str("\ngroup  leader  term  applied  first  connected  recoverable");
    text.push_str(if hashed { "  hash" } else { "" });
    for group in groups {
        let leader = group.leader.map_or("-".to_owned(), |id| id.to_string());
        push(
            text,
            format_args!(
                "\n{:>5}  {leader:>6}  {:>4}  {:>7}  {:>5}  {:>9}  {:>11}",
                group.group, group.term, group.applied, group.first, group.connected, group.away,
            ),
        );
        if !group.hash.is_empty() {
            push(text, format_args!("  {}", group.hash));
        }
        if let Some(at) = group.hash_at.filter(|at| *at != group.applied) {
            push(text, format_args!(" at index {at}"));
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_status_is_rendered_as_a_readable_table() {
        let response = json!({
            "node_id": 2, "cluster_id": "c1", "version": "0.1.0", "zone": "z", "ready": false,
            "reason": "no quorum",
            "nodes": [
                { "id": 1, "address": "a.example:5001", "up": false, "last_contact_ms": 32_140,
                  "error": "Connection refused", "votes": true },
                { "id": 2, "address": "b:5001", "up": true, "last_contact_ms": 0, "votes": true },
                { "id": 3, "address": "c:5001", "up": true, "last_contact_ms": 99, "votes": true },
            ],
            "round_trips": [
                { "from": 2, "to": 1, "ms": 220.04, "max_ms": 100.0 },
                { "from": 2, "to": 3, "ms": 0.31, "max_ms": 100.0 },
                { "from": 9_437_184, "to": 2, "ms": 1.0, "max_ms": null },
            ],
            "gateways": [{ "id": 9_437_184, "address": "g:5001", "connected": 120 }],
            "hosts": [
                { "node": 3, "host": "chat-2", "gateway": false },
                { "node": 9_437_184, "host": "edge", "gateway": true },
            ],
            "backends": [{
                "id": "x", "name": "chat", "node": 3, "namespaces": ["/chat", "/b"],
                "open_calls": 4,
            }],
            "groups": [{
                "group": 0, "leader": null, "term": 3, "applied": 12, "first": 1,
                "connected": 2, "away": 1, "hash": "00ff",
            }],
            "settings": [{ "key": "retention", "value": "30m" }],
            "namespace": { "name": "/", "group": 0, "leader": null },
        });
        assert_eq!(
            table(&serde_json::from_value(response).unwrap(), &Usages::new()),
            "node 2 of cluster c1, version 0.1.0, zone z, not ready: no quorum\n\
             node  role   uptime  memory  disk free  last contact  address         host\n   \
                1  voter       -       -          -  32.1 s ago    a.example:5001\n   \
                2  voter       -       -          -  this node     b:5001\n   \
                3  voter       -       -          -  0.0 s ago     c:5001          chat-2\n\
             node 1 is unreachable: Connection refused\n\
             round trips from node 2: 220.0 ms to node 1, 0.3 ms to node 3 \
             (peer-round-trip is 100 ms)\n\
             gateway  uptime  memory  connected  address  host\n\
             9437184       -       -        120  g:5001   edge\n\
             group  leader  term  applied  first  connected  recoverable  hash\n    \
                 0       -     3       12      1          2            1  00ff\n\
             backend chat on node 3 serves /chat /b; calls in progress: 4\n\
             namespace / is in group 0"
        );
    }

    #[test]
    fn the_hash_column_is_omitted_unless_requested() {
        let response = json!({
            "node_id": 2, "cluster_id": "c1", "version": "0.1.0", "zone": null, "ready": true,
            "reason": null, "nodes": [], "gateways": [], "backends": [], "settings": [],
            "groups": [{
                "group": 0, "leader": 2, "term": 3, "applied": 12, "first": 1,
                "connected": 2, "away": 1, "hash": "",
            }],
        });
        assert_eq!(
            table(&serde_json::from_value(response).unwrap(), &Usages::new()),
            "node 2 of cluster c1, version 0.1.0, ready\n\
             group  leader  term  applied  first  connected  recoverable\n    \
                 0       2     3       12      1          2            1"
        );
    }
}

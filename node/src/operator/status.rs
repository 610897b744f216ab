//! `roomcast status`: what is wrong first, in words and with what helps, then how the node stands.

use std::io::Write as _;
use std::time::Duration;

use clap::ArgMatches;
use serde::Deserialize;

use super::OperatorError;
use super::asking::{ask, read};
use super::words::{age, escaped, push};
use crate::adapter::SettingInForce;
use crate::api::{GatewayReport, GroupReport, NamespaceReport, NodeReport};
use crate::cli::WATCH_FLAG;
use crate::insight::{Level, Problem, Problems};

/// From one look to the next with `--watch`.
const WATCH_EVERY: Duration = Duration::from_secs(2);
/// Clears a terminal and begins at its top.
const CLEAR: &str = "\x1b[2J\x1b[H";

#[derive(Deserialize)]
struct Answer {
    #[serde(flatten)]
    node: NodeReport,
    namespace: Option<NamespaceReport>,
}

/// Asks once and answers with the text, or goes on asking and writing until somebody ends it.
pub(super) async fn run(matches: &ArgMatches) -> Result<String, OperatorError> {
    if !matches.get_flag(WATCH_FLAG) {
        return status(matches).await;
    }
    loop {
        let text = match status(matches).await {
            Ok(text) => text,
            // A node that is started again answers soon.
            Err(error @ OperatorError::Request(_)) => error.to_string(),
            Err(error) => return Err(error),
        };
        let mut out = std::io::stdout().lock();
        let written = writeln!(out, "{CLEAR}{text}").and_then(|()| out.flush());
        drop(out);
        if written.is_err() {
            return Ok(String::new());
        }
        tokio::time::sleep(WATCH_EVERY).await;
    }
}

async fn status(matches: &ArgMatches) -> Result<String, OperatorError> {
    let mut path = "/v1/status?".to_owned();
    if matches.get_flag("hash") {
        // Only if asked for: a node of an earlier version knows no such parameter.
        path.push_str("hash=true&");
    }
    if let Some(namespace) = matches.get_one::<String>("namespace") {
        path.push_str("namespace=");
        path.extend(namespace.bytes().map(escaped));
    }
    let mut value = ask(matches, &path, None).await?;
    if matches.get_flag("json") {
        if let Ok(wrong) = ask(matches, "/v1/problems", None).await {
            value["problems"] = wrong["problems"].clone();
        }
        return Ok(format!("{value:#}"));
    }
    let answer: Answer = read(matches, value)?;
    let wrong = wrong(matches).await;
    Ok(format!("{wrong}{}", table(&answer)))
}

/// What is wrong in the cluster. Only for those whom the node tells: it may want a token for that,
/// and an earlier version has no such path.
async fn wrong(matches: &ArgMatches) -> String {
    let answer = ask(matches, "/v1/problems", None).await.ok();
    let problems = answer.and_then(|answer| serde_json::from_value::<Problems>(answer).ok());
    problems.map_or_else(String::new, |problems| listed(&problems))
}

fn listed(all: &Problems) -> String {
    let mut text = String::new();
    for missing in &all.unreached {
        let why = &missing.message;
        push(&mut text, format_args!("this report lacks a node: {why}\n"));
    }
    if all.problems.is_empty() {
        text.push_str(match all.unreached.is_empty() {
            true => "all is well\n\n",
            false => "the nodes that answer are well\n\n",
        });
        return text;
    }
    for problem in &all.problems {
        let Problem {
            level,
            nodes,
            what,
            help,
            see,
            ..
        } = problem;
        let sign = match level {
            Level::Error => "WRONG",
            Level::Warning => "look ",
        };
        let nodes: Vec<String> = nodes.iter().map(ToString::to_string).collect();
        let nodes = nodes.join(", ");
        push(
            &mut text,
            format_args!("{sign}  {what} (says node {nodes})\n       {help}; see {see}\n"),
        );
    }
    text.push('\n');
    text
}

fn table(answer: &Answer) -> String {
    let node = &answer.node;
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
    nodes(&mut text, node);
    gateways(&mut text, &node.gateways);
    groups(&mut text, &node.groups);
    settings(&mut text, &node.settings);
    for backend in &node.backends {
        push(
            &mut text,
            format_args!(
                "\nbackend {} at node {} serves {}; open calls: {}",
                backend.name,
                backend.node,
                backend.namespaces.join(" "),
                backend.open_calls
            ),
        );
    }
    if let Some(namespace) = &answer.namespace {
        push(
            &mut text,
            format_args!("\n{} is in group {}", namespace.name, namespace.group),
        );
    }
    text
}

fn nodes(text: &mut String, node: &NodeReport) {
    if node.nodes.is_empty() {
        return;
    }
    let addresses = node.nodes.iter().map(|peer| peer.address.len());
    let width = addresses.max().unwrap_or(0).max("address".len());
    push(
        text,
        format_args!("\nnode  {:width$}  last contact", "address"),
    );
    for peer in &node.nodes {
        let contact = match peer.last_contact_ms {
            _ if peer.id == node.node_id => "this node".to_owned(),
            Some(ms) => format!("{}.{} s ago", ms / 1000, ms % 1000 / 100),
            None => "never".to_owned(),
        };
        let (id, address) = (peer.id, &peer.address);
        push(text, format_args!("\n{id:>4}  {address:width$}  {contact}"));
        if !peer.votes {
            text.push_str(", without a vote");
        }
        if let Some(error) = &peer.error {
            push(text, format_args!(", does not answer: {error}"));
        }
    }
}

fn gateways(text: &mut String, gateways: &[GatewayReport]) {
    if gateways.is_empty() {
        return;
    }
    let addresses = gateways.iter().map(|gateway| gateway.address.len());
    let width = addresses.max().unwrap_or(0).max("address".len());
    push(
        text,
        format_args!("\ngateway  {:width$}  connected", "address"),
    );
    for gateway in gateways {
        let (id, address, connected) = (gateway.id, &gateway.address, gateway.connected);
        push(
            text,
            format_args!("\n{id:>7}  {address:width$}  {connected:>9}"),
        );
    }
}

fn groups(text: &mut String, groups: &[GroupReport]) {
    let hashed = groups.iter().any(|group| !group.hash.is_empty());
    text.push_str("\ngroup  leader  term  applied  first  connected  away");
    text.push_str(if hashed { "  hash" } else { "" });
    for group in groups {
        let leader = group.leader.map_or("-".to_owned(), |id| id.to_string());
        push(
            text,
            format_args!(
                "\n{:>5}  {leader:>6}  {:>4}  {:>7}  {:>5}  {:>9}  {:>4}",
                group.group, group.term, group.applied, group.first, group.connected, group.away,
            ),
        );
        if !group.hash.is_empty() {
            push(text, format_args!("  {}", group.hash));
        }
        if let Some(at) = group.hash_at.filter(|at| *at != group.applied) {
            push(text, format_args!(" at {at}"));
        }
    }
}

/// Those that somebody changed, or that this node's own configuration has otherwise; `--json` has
/// all.
fn settings(text: &mut String, settings: &[SettingInForce]) {
    let told = |setting: &&SettingInForce| setting.node.is_some() || setting.here.is_some();
    for setting in settings.iter().filter(told) {
        push(text, format_args!("\n{} is {}", setting.key, setting.value));
        if let Some(node) = setting.node {
            push(text, format_args!(", by node {node}"));
        }
        if let Some(since_ms) = setting.since_ms {
            push(text, format_args!(", for {}", age(since_ms)));
        }
        if let Some(here) = &setting.here {
            push(
                text,
                format_args!("; this node's own configuration says {here}"),
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_status_is_a_table_for_people() {
        let answer = json!({
            "node_id": 2, "cluster_id": "c1", "version": "0.1.0", "zone": "z", "ready": false,
            "reason": "no quorum",
            "nodes": [
                { "id": 1, "address": "a.example:5001", "up": false, "last_contact_ms": 32_140,
                  "error": "Connection refused" },
                { "id": 2, "address": "b:5001", "up": true, "last_contact_ms": 0, "error": null },
                { "id": 3, "address": "c:5001", "up": true, "last_contact_ms": 99, "error": null },
            ],
            "gateways": [{ "id": 9_437_184, "address": "g:5001", "connected": 120 }],
            "backends": [{
                "id": "x", "name": "chat", "node": 3, "namespaces": ["/chat", "/b"],
                "open_calls": 4,
            }],
            "groups": [{
                "group": 0, "leader": null, "term": 3, "applied": 12, "first": 1,
                "connected": 2, "away": 1, "hash": "00ff",
            }],
            "settings": [
                { "key": "retention", "value": "30m", "node": 1, "since_ms": null, "here": "10m" },
                { "key": "lease", "value": "5s", "node": null, "since_ms": null, "here": null },
            ],
            "namespace": { "name": "/", "group": 0, "leader": null },
        });
        assert_eq!(
            table(&serde_json::from_value(answer).unwrap()),
            "node 2 of cluster c1, version 0.1.0, zone z, not ready: no quorum\n\
             node  address         last contact\n   \
                1  a.example:5001  32.1 s ago, does not answer: Connection refused\n   \
                2  b:5001          this node\n   \
                3  c:5001          0.0 s ago\n\
             gateway  address  connected\n\
             9437184  g:5001         120\n\
             group  leader  term  applied  first  connected  away  hash\n    \
                 0       -     3       12      1          2     1  00ff\n\
             retention is 30m, by node 1; this node's own configuration says 10m\n\
             backend chat at node 3 serves /chat /b; open calls: 4\n\
             / is in group 0"
        );
    }

    #[test]
    fn a_hash_that_nobody_asked_for_is_no_column() {
        let answer = json!({
            "node_id": 2, "cluster_id": "c1", "version": "0.1.0", "zone": null, "ready": true,
            "reason": null,
            "groups": [{
                "group": 0, "leader": 2, "term": 3, "applied": 12, "first": 1,
                "connected": 2, "away": 1, "hash": "",
            }],
        });
        assert_eq!(
            table(&serde_json::from_value(answer).unwrap()),
            "node 2 of cluster c1, version 0.1.0, ready\n\
             group  leader  term  applied  first  connected  away\n    \
                 0       2     3       12      1          2     1"
        );
    }

    #[test]
    fn what_is_wrong_comes_first_with_what_helps() {
        let problems = json!({ "problems": [{
            "level": "error", "name": "PeerDown", "nodes": [1, 2], "what": "node 3 does not answer",
            "help": "start it again", "see": "docs/operations.md#members",
        }]});
        assert_eq!(
            listed(&serde_json::from_value(problems).unwrap()),
            "WRONG  node 3 does not answer (says node 1, 2)\n       \
                    start it again; see docs/operations.md#members\n\n"
        );
        assert_eq!(listed(&Problems::default()), "all is well\n\n");
    }
}

//! The first part of `roomcast status`: the problems of the cluster, and the exit code they give.

use std::collections::BTreeSet;

use roomcast_types::ids::NodeId;

use crate::cli::error::OperatorError;
use crate::cli::text::push;
use crate::diagnostics::{Level, NodeHost, NodeName, Problem, Problems};

/// Exit codes of `status --check`. Code 2 is a usage error.
const EXIT_ERROR: u8 = 1;
const EXIT_WARNING: u8 = 3;
/// These warnings give the exit code of an error, because a script must not stop a node now.
const FORBIDS_STOPS: [&str; 3] = ["PeerDown", "NotReady", "LinkBroken"];
/// As wide as a label and the space after it.
const INDENT: &str = "         ";

/// The exit code of `status --check`. `None`: the problems could not be read.
pub(super) fn exit_code(all: Option<&Problems>) -> u8 {
    let Some(all) = all else {
        return EXIT_ERROR;
    };
    let forbids_stops = |problem: &Problem| FORBIDS_STOPS.contains(&problem.name.as_str());
    if all.problems.iter().any(forbids_stops) {
        return EXIT_ERROR;
    }
    match all.problems.iter().map(|problem| problem.level).min() {
        Some(Level::Error) => EXIT_ERROR,
        None => 0,
        Some(Level::Warning) => EXIT_WARNING,
    }
}

/// Each root cause with its advice, and its consequences indented under it. Configuration warnings
/// come last. They change neither the first line nor the exit code, on which scripts rely.
pub(super) fn format_problems(all: Result<&Problems, &OperatorError>) -> String {
    let all = match all {
        Ok(all) => all,
        Err(error) => return format!("WARNING  the cluster's problems are unknown: {error}\n"),
    };
    let mut text = String::new();
    if all.problems.is_empty() {
        text.push_str("all is well\n");
    }
    for problem in &all.problems {
        match problem.caused_by {
            None => root_cause(&mut text, problem, &all.hosts),
            Some(_) => consequence(&mut text, problem),
        }
    }
    for warning in &all.config_warnings {
        let (what, nodes) = (&warning.text, node_list(&warning.nodes, &all.hosts));
        push(
            &mut text,
            format_args!("NOTICE   configuration warning on {nodes}: {what}\n"),
        );
    }
    text
}

/// Lists nodes by id, and adds the host name of each gateway.
pub(super) fn node_list(nodes: &BTreeSet<NodeId>, hosts: &[NodeHost]) -> String {
    let name = |id: &NodeId| NodeName::of(*id, hosts).to_string();
    let names: Vec<String> = nodes.iter().map(name).collect();
    let plural = if names.len() == 1 { "" } else { "s" };
    format!("node{plural} {}", names.join(", "))
}

fn root_cause(text: &mut String, problem: &Problem, hosts: &[NodeHost]) {
    let Problem {
        what, help, see, ..
    } = problem;
    let label = match problem.level {
        Level::Error => "ERROR  ",
        Level::Warning => "WARNING",
    };
    let nodes = node_list(&problem.nodes, hosts);
    push(
        text,
        format_args!("{label}  {what} (reported by {nodes})\n"),
    );
    for detail in &problem.details {
        push(text, format_args!("{INDENT}{detail}\n"));
    }
    push(text, format_args!("{INDENT}{help}; see {see}\n"));
}

fn consequence(text: &mut String, problem: &Problem) {
    let Problem { what, see, .. } = problem;
    push(
        text,
        format_args!("{INDENT}- consequence: {what}; see {see}\n"),
    );
    for detail in &problem.details {
        push(text, format_args!("{INDENT}  {detail}\n"));
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    /// The text and the exit code for a response of `/v1/problems`. Absent lists are empty.
    fn shown(mut response: Value) -> (String, u8) {
        for list in ["unreached", "round_trips", "config_warnings", "hosts"] {
            let fields = response.as_object_mut().unwrap();
            fields.entry(list).or_insert(json!([]));
        }
        let all: Problems = serde_json::from_value(response).unwrap();
        (format_problems(Ok(&all)), exit_code(Some(&all)))
    }

    #[test]
    fn a_root_cause_has_a_label_and_advice_and_its_consequences_have_none() {
        let (text, code) = shown(json!({ "problems": [
            { "level": "error", "name": "PeerDown", "nodes": [1, 2], "what": "node 3 is down",
              "help": "start it", "see": "a.md", "details": ["refused"] },
            { "level": "error", "name": "NotReady", "nodes": [1], "what": "node 1 is not ready",
              "help": "wait", "see": "b.md", "details": ["no lease"], "caused_by": 0 },
            { "level": "warning", "name": "TwoVoters", "nodes": [1], "what": "two voters",
              "help": "add one", "see": "c.md", "details": [] },
        ]}));
        let expected = [
            "ERROR    node 3 is down (reported by nodes 1, 2)",
            "         refused",
            "         start it; see a.md",
            "         - consequence: node 1 is not ready; see b.md",
            "           no lease",
            "WARNING  two voters (reported by node 1)",
            "         add one; see c.md",
        ];
        assert_eq!(text.lines().collect::<Vec<_>>(), expected);
        assert_eq!(code, 1);
    }

    #[test]
    fn a_node_that_is_out_fails_the_check_although_it_is_only_a_warning() {
        for (name, expected) in [
            ("PeerDown", 1),
            ("NotReady", 1),
            ("LinkBroken", 1),
            ("DiskFilling", 3),
        ] {
            let (_, code) = shown(json!({ "problems": [
                { "level": "warning", "name": name, "nodes": [1], "what": "", "help": "",
                  "see": "", "details": [] },
            ]}));
            assert_eq!(code, expected, "{name}");
        }
    }

    #[test]
    fn a_configuration_warning_changes_neither_the_first_line_nor_the_exit_code() {
        let (text, code) = shown(json!({
            "problems": [],
            "config_warnings": [{ "text": "no audience", "nodes": [1, 70] }],
            "hosts": [{ "node": 70, "host": "edge", "gateway": true }],
        }));
        let notice = "NOTICE   configuration warning on nodes 1, 70 (edge): no audience";
        assert_eq!(text.lines().collect::<Vec<_>>(), ["all is well", notice]);
        assert_eq!(code, 0);
    }

    #[test]
    fn all_is_well_only_when_the_problems_are_known() {
        assert_eq!(
            shown(json!({ "problems": [] })),
            ("all is well\n".into(), 0)
        );
        let (status, message) = (401, "no token".to_owned());
        let text = format_problems(Err(&OperatorError::Refused { status, message }));
        assert!(text.starts_with("WARNING  the cluster's problems are unknown"));
        assert_eq!(exit_code(None), 1);
    }
}

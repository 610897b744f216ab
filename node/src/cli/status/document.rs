//! The lines about the document: its version on the node that was asked, and on the other nodes.

use std::collections::{BTreeMap, BTreeSet};

use roomcast_types::ids::NodeId;

use super::problems::node_list;
use super::usage::Usages;
use crate::api::http::NodeReport;
use crate::cli::text::{age, push};
use crate::diagnostics::NodeHost;

/// Adds one line for each version that a node has in effect, the newest first.
pub(super) fn summary(text: &mut String, report: &NodeReport, hosts: &[NodeHost], usages: &Usages) {
    let Some(own) = &report.document else {
        return;
    };
    let others = usages.iter().filter(|(id, _)| **id != report.node_id);
    let others = others.filter_map(|(id, usage)| Some((*id, usage.document()?)));
    let own_version = own.problem.is_none().then_some(own.version);
    let mut by_version: BTreeMap<Option<u64>, BTreeSet<NodeId>> = BTreeMap::new();
    for (id, version) in others.chain([(report.node_id, own_version)]) {
        by_version.entry(version).or_default().insert(id);
    }
    for (version, nodes) in by_version.iter().rev() {
        let what = match *version {
            None => "none".to_owned(),
            Some(version) if version == own.version => {
                format!("version {version}, applied {} ago,", age(own.applied_ms))
            }
            Some(version) => format!("version {version}"),
        };
        // A cluster can have hundreds of gateways.
        let nodes = match nodes.len() {
            count @ 2.. if count == report.nodes.len() + report.gateways.len() => {
                format!("all {count} nodes")
            }
            _ => node_list(nodes, hosts),
        };
        push(text, format_args!("\ndocument: {what} on {nodes}"));
    }
}

#[cfg(test)]
mod tests {
    use roomcast_platform::clock::unix_ms;
    use serde_json::{from_value, json};

    use super::*;

    /// What node 1 shows with version 8, if the other nodes have these versions. 0 is none.
    fn shown(others: [u64; 2]) -> String {
        let member = |id| json!({ "id": id, "address": "a:1", "up": true, "votes": true });
        let report: NodeReport = from_value(json!({
            "node_id": 1, "cluster_id": "c", "version": "0.5.0", "ready": true, "groups": [],
            "backends": [], "settings": [], "gateways": [], "nodes": ([1, 2, 3].map(member)),
            "document": {
                "version": 8, "applied_ms": unix_ms() - 630_000, "problem": null, "pending": [],
                "has_old_secret": false,
            },
        }))
        .unwrap();
        let usage = |version: u64| {
            let now = json!({ "document_version": version, "document_loaded": version.min(1) });
            from_value(json!({ "now": now })).unwrap()
        };
        let usages = Usages::from_iter((2..).zip(others.map(usage)));
        let mut text = String::new();
        summary(&mut text, &report, &[], &usages);
        text
    }

    #[test]
    fn each_version_is_listed_with_its_nodes() {
        assert_eq!(
            shown([8, 8]),
            "\ndocument: version 8, applied 10 min ago, on all 3 nodes"
        );
        assert_eq!(
            shown([0, 7]),
            "\ndocument: version 8, applied 10 min ago, on node 1\
             \ndocument: version 7 on node 3\
             \ndocument: none on node 2"
        );
    }
}

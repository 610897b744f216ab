//! Exchanges and compares the nodes' profiles: host name, access settings and warnings.
//!
//! Profiles have their own request between nodes, so that `/v1/problems` does not reveal the
//! digests of the access settings.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use parking_lot::Mutex;
use roomcast_cluster::ApiRequestHandler;
use roomcast_proto::peer::AskResponse;
use roomcast_types::ids::NodeId;
use serde::{Deserialize, Serialize};

use super::hosts::{NodeHost, NodeName};

/// API clients cannot send this request, because every request that a node forwards has a query.
pub(super) const PATH: &str = "/peer/profile";
/// The name of the alert rule for differing access settings.
pub(super) const RULE: &str = "AccessSettingsDiffer";
/// The nodes that one list in a sentence names.
const NAMED_MAX: usize = 10;

/// What a node reports about itself.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct Profile {
    pub(super) node: NodeId,
    pub(super) gateway: bool,
    pub(super) host: Option<String>,
    /// The digest of each access setting. A node that serves no clients has none.
    pub(super) access: BTreeMap<String, String>,
    pub(super) warnings: Vec<String>,
}

/// A setting that is valid but almost certainly wrong.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct ConfigWarning {
    pub(crate) text: String,
    /// The nodes whose configuration causes the warning.
    pub(crate) nodes: BTreeSet<NodeId>,
}

impl Profile {
    pub(super) fn node_host(&self) -> Option<NodeHost> {
        Some(NodeHost {
            node: self.node,
            host: self.host.clone()?,
            gateway: self.gateway,
        })
    }
}

/// Each distinct warning, with its nodes.
pub(super) fn warnings(profiles: &[Profile]) -> Vec<ConfigWarning> {
    let mut by_text: BTreeMap<String, BTreeSet<NodeId>> = BTreeMap::new();
    for profile in profiles {
        for text in &profile.warnings {
            by_text
                .entry(text.clone())
                .or_default()
                .insert(profile.node);
        }
    }
    let warning = |(text, nodes)| ConfigWarning { text, nodes };
    by_text.into_iter().map(warning).collect()
}

/// One sentence for each value of an access setting other than the most common one. It names both
/// sides, because the most common value may be the outdated one.
pub(super) fn differences(profiles: &[Profile]) -> BTreeSet<String> {
    let settings: BTreeSet<&String> = profiles.iter().flat_map(|it| it.access.keys()).collect();
    let mut sentences = BTreeSet::new();
    for setting in settings {
        let mut by_digest: BTreeMap<&String, Vec<&Profile>> = BTreeMap::new();
        for profile in profiles {
            if let Some(digest) = profile.access.get(setting) {
                by_digest.entry(digest).or_default().push(profile);
            }
        }
        let mut sides: Vec<Vec<&Profile>> = by_digest.into_values().collect();
        sides.sort_by_key(|side| (Reverse(side.len()), side[0].node));
        for side in &sides[1..] {
            let (these, most) = (names(side), names(&sides[0]));
            sentences.insert(format!(
                "{setting}: the value on {these} differs from that on {most}"
            ));
        }
    }
    sentences
}

fn names(profiles: &[&Profile]) -> String {
    let name = |profile: &&Profile| {
        let role = if profile.gateway { "gateway" } else { "node" };
        let host = profile.node_host();
        format!("{role} {}", NodeName::of(profile.node, host.as_slice()))
    };
    let named: Vec<String> = profiles.iter().take(NAMED_MAX).map(name).collect();
    match profiles.len() - named.len() {
        0 => named.join(", "),
        more => format!("{} and {more} more", named.join(", ")),
    }
}

/// Handles the requests for this node's profile, and passes all other requests on.
pub(super) struct Responder<Next> {
    pub(super) own: Arc<Mutex<Profile>>,
    pub(super) next: Next,
}

#[async_trait]
impl<Next: ApiRequestHandler> ApiRequestHandler for Responder<Next> {
    async fn respond(&self, path: String, body: Option<Bytes>) -> AskResponse {
        if path != PATH {
            return self.next.respond(path, body).await;
        }
        let json = serde_json::to_vec(&*self.own.lock()).expect("a profile serializes to JSON");
        AskResponse {
            status: 200,
            content_type: "application/json".to_owned(),
            body: json.into(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Nodes 1, 2 and so on, each with one character as its policy. A node with `?` reports none.
    fn with_policies(policies: &str) -> Vec<Profile> {
        let profile = |(node, policy): (NodeId, char)| {
            let mut access = BTreeMap::from([("audience".to_owned(), "same".to_owned())]);
            if policy != '?' {
                access.insert("policy".to_owned(), policy.to_string());
            }
            Profile {
                node,
                access,
                ..Profile::default()
            }
        };
        (1..).zip(policies.chars()).map(profile).collect()
    }

    #[test]
    fn a_difference_names_the_setting_and_both_sides() {
        for (policies, expected) in [
            ("aaa", vec![]),
            ("a?a", vec![]),
            ("abb", vec![("node 1", "node 2, node 3")]),
            ("aab", vec![("node 3", "node 1, node 2")]),
            ("ba", vec![("node 2", "node 1")]),
            ("cba", vec![("node 2", "node 1"), ("node 3", "node 1")]),
        ] {
            let sentence = |(these, most): (&str, &str)| {
                format!("policy: the value on {these} differs from that on {most}")
            };
            let expected: BTreeSet<String> = expected.into_iter().map(sentence).collect();
            assert_eq!(
                differences(&with_policies(policies)),
                expected,
                "{policies}"
            );
        }
        let many = differences(&with_policies("aaaaaaaaaaaab"));
        assert!(many.first().unwrap().ends_with("node 10 and 2 more"));
    }

    #[test]
    fn a_warning_of_several_nodes_is_listed_once() {
        let mut profiles = with_policies("aaa");
        profiles[0].warnings = vec!["no audience".to_owned()];
        profiles[2].warnings = vec!["no audience".to_owned()];
        let (text, nodes) = ("no audience".to_owned(), BTreeSet::from([1, 3]));
        assert_eq!(warnings(&profiles), [ConfigWarning { text, nodes }]);
    }
}

//! Exchanges the nodes' profiles: their host names and configuration warnings.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use parking_lot::Mutex;
use roomcast_cluster::ApiRequestHandler;
use roomcast_proto::peer::AskResponse;
use roomcast_types::ids::NodeId;
use serde::{Deserialize, Serialize};

use super::hosts::NodeHost;

/// API clients cannot send this request, because every request that a node forwards has a query.
pub(super) const PATH: &str = "/peer/profile";

/// What a node reports about itself.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct Profile {
    pub(super) node: NodeId,
    pub(super) gateway: bool,
    pub(super) host: Option<String>,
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

    #[test]
    fn a_warning_of_several_nodes_is_listed_once() {
        let mut profiles = [1, 2, 3].map(|node| Profile {
            node,
            ..Profile::default()
        });
        profiles[0].warnings = vec!["no audience".to_owned()];
        profiles[2].warnings = vec!["no audience".to_owned()];
        let (text, nodes) = ("no audience".to_owned(), BTreeSet::from([1, 3]));
        assert_eq!(warnings(&profiles), [ConfigWarning { text, nodes }]);
    }
}

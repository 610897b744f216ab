//! Names nodes by their hosts. A gateway's id changes at each start, so operators do not know it.

use std::fmt;

use roomcast_types::ids::NodeId;
use serde::{Deserialize, Serialize};

/// The host name of a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct NodeHost {
    pub(crate) node: NodeId,
    pub(crate) host: String,
    /// Whether the node is a gateway.
    pub(crate) gateway: bool,
}

/// Displays a node's id, followed by its host name if the node is a gateway: "7" or "70 (edge)".
#[derive(Debug, Clone, Copy)]
pub(crate) struct NodeName<'a> {
    pub(super) id: NodeId,
    pub(super) gateway_host: Option<&'a str>,
}

impl<'a> NodeName<'a> {
    pub(crate) fn of(id: NodeId, hosts: &'a [NodeHost]) -> Self {
        let gateway = hosts.iter().find(|known| known.gateway && known.node == id);
        let gateway_host = gateway.map(|gateway| gateway.host.as_str());
        Self { id, gateway_host }
    }

    /// Replaces "this node" in a sentence, because another node may show it. The sentence must not
    /// contain a name that a user has chosen.
    pub(super) fn as_subject_of(self, sentence: &str) -> String {
        sentence.replace("this node", &format!("node {self}"))
    }
}

impl fmt::Display for NodeName<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.gateway_host {
            Some(host) => write!(f, "{} ({host})", self.id),
            None => write!(f, "{}", self.id),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_gateway_is_named_with_its_host() {
        let hosts = [(1, false), (70, true)].map(|(node, gateway)| NodeHost {
            node,
            host: "edge".to_owned(),
            gateway,
        });
        let names = [1, 70, 701].map(|id| NodeName::of(id, &hosts).to_string());
        assert_eq!(names, ["1", "70 (edge)", "701"]);
    }
}

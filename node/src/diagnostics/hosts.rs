//! Names nodes by their hosts. A gateway's id changes at each start, so operators do not know it.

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

/// Adds a gateway's host name after each "node ID" and "gateway ID" that lacks it.
pub(crate) fn with_gateway_hosts(mut text: String, hosts: &[NodeHost]) -> String {
    for gateway in hosts.iter().filter(|it| it.gateway) {
        let host = format!(" ({})", gateway.host);
        for role in ["node", "gateway"] {
            let mention = format!("{role} {}", gateway.node);
            let found = text.rmatch_indices(mention.as_str());
            let ends: Vec<usize> = found.map(|(at, _)| at + mention.len()).collect();
            for end in ends {
                let is_other_id = text[end..].starts_with(|it: char| it.is_ascii_digit());
                if !is_other_id && !text[end..].starts_with(&host) {
                    text.insert_str(end, &host);
                }
            }
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_exact_id_of_a_gateway_gets_a_host_name() {
        let hosts = [(1, false), (70, true)].map(|(node, gateway)| NodeHost {
            node,
            host: "edge".to_owned(),
            gateway,
        });
        let text = "node 70: node 1, node 701, gateway 70 (edge), gateway 70";
        assert_eq!(
            with_gateway_hosts(text.to_owned(), &hosts),
            "node 70 (edge): node 1, node 701, gateway 70 (edge), gateway 70 (edge)"
        );
    }
}

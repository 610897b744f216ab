//! Parses `--node-id`: a number, or the name of a StatefulSet pod, so that the pod needs no shell.

use roomcast_types::ids::NodeId;
use roomcast_types::limits;

use super::error::Invalid;
use super::syntax::number;

/// Node IDs start at 1 and pod ordinals at 0, so `chat-0` is node 1.
pub(super) fn node_id(text: &str) -> Result<NodeId, Invalid> {
    let bounds = 1..=limits::NODE_ID_MAX;
    let ordinal = text.rsplit_once('-').filter(|(name, _)| !name.is_empty());
    let ordinal = ordinal.and_then(|(_, ordinal)| ordinal.parse::<u64>().ok());
    match ordinal.and_then(|ordinal| ordinal.checked_add(1)) {
        Some(id) => number(&id.to_string(), &bounds),
        None => number(text, &bounds),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_node_id_of_a_pod_is_its_ordinal_plus_one() {
        assert_eq!(node_id("7"), Ok(7));
        assert_eq!(node_id("chat-roomcast-0"), Ok(1));
        assert_eq!(node_id("chat-12"), Ok(13));
        for problem in ["0", "-1", "chat", "chat-", "chat-x"] {
            assert!(node_id(problem).is_err(), "{problem}");
        }
    }
}

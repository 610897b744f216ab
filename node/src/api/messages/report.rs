//! What operators are told of backends.

use serde::{Deserialize, Serialize};

use roomcast_core::ids::NodeId;

/// A program that serves namespaces over a stream, as this node knows it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackendReport {
    /// Its id, new with each stream.
    pub id: String,
    /// What it calls itself.
    pub name: String,
    /// Where its stream ends.
    pub node: NodeId,
    /// Names and patterns that it serves.
    pub namespaces: Vec<String>,
    /// Its open calls: of all nodes when its stream ends here, else of this one.
    pub open_calls: usize,
}

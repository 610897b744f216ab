//! The status of a backend, as reported to operators.

use roomcast_types::ids::NodeId;
use serde::{Deserialize, Serialize};

/// A backend that serves namespaces over a gRPC stream, as seen by this node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
pub struct BackendReport {
    /// The backend's ID. Each stream gets a new ID.
    pub id: String,
    /// The name that the backend declared.
    pub name: String,
    /// The node to which the backend is connected.
    pub node: NodeId,
    /// The namespaces and patterns that the backend serves.
    pub namespaces: Vec<String>,
    /// The number of open calls. It covers all nodes if the backend is connected to this node, and
    /// otherwise only this node.
    pub open_calls: usize,
}

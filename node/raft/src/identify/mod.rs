//! The `Identify` call, which asks the node at an address for its cluster and its logs. The call
//! also works between nodes that have no cluster, or different clusters.
//!
//! - `measure`: asks for the size of the state, on behalf of a program that is not a node.
//! - `other_cluster`: what a node does when a call reveals a second cluster.
//! - `respond`: responds to the call.
//! - `survey`: sends the call to one node or to all.
//! - `search`: the task that looks for a second cluster.

pub(crate) mod measure;
pub(crate) mod other_cluster;
mod respond;
pub(crate) mod search;
pub(crate) mod survey;

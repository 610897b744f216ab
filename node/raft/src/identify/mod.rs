//! The `Identify` call, which asks the node at an address for its cluster and its logs. The call
//! also works between nodes that have no cluster, or different clusters.
//!
//! - `other_cluster`: what a node does when a call reveals a second cluster.
//! - `respond`: responds to the call.
//! - `survey`: sends the call to one node or to all.
//! - `search`: the task that looks for a second cluster.

pub(crate) mod other_cluster;
mod respond;
pub(crate) mod search;
pub(crate) mod survey;

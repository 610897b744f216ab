//! The limits that the namespaces of a node have in common
//! (docs/guides/overload.md, "Limits that namespaces share").
//!
//! Namespaces share a node's counted resources by the rule of P13. Such a resource is at least a
//! quarter larger than one namespace's limit. A queue of unlogged events has a second half that is
//! divided by namespace, so an event still takes only one permit.
//! `rooms_per_namespace` counts the rooms of a node's pending operations. Other nodes cannot see
//! them, so they are limited to 1/32.

use std::time::Duration;

/// An identity's share of all namespaces, as a multiple of its share of one. Two customers can
/// have users with the same identity, and one user can connect to many namespaces.
pub const IDENTITY_SHARES: usize = 2;
/// One namespace's unlogged events in the reserve of a queue. Further ones are dropped.
pub const UNLOGGED_RESERVE_PER_NAMESPACE_MAX: usize = super::RELAY_QUEUE_MAX / 8;
/// Stream consumers of all namespaces on this node. Each one examines every entry of its group.
pub const FOLLOWERS_PER_NODE_MAX: usize = 2 * super::FOLLOWERS_MAX;
/// How often a presence room without changes looks for subscribers that have disconnected.
pub const PRESENCE_QUIET_INTERVAL: Duration = Duration::from_secs(1);

/// The presence rooms of all namespaces on a node with this `memory-limit`.
#[must_use]
pub fn presence_rooms_per_node(memory_limit: usize) -> usize {
    (memory_limit / (64 * 1024)).min(65_536)
}

//! The limits that the namespaces of a node have in common
//! (docs/guides/overload.md, "Limits that namespaces share").
//!
//! Namespaces share a node's counted resources by the rule of P13. Such a resource is at least a
//! quarter larger than one namespace's limit. A queue of unlogged events has a second half that is
//! divided by namespace, so an event still takes only one permit.
//! `rooms_per_namespace` counts the rooms of a node's pending operations. Other nodes cannot see
//! them, so they are limited to 1/32.

/// An identity's share of all namespaces, as a multiple of its share of one. Two customers can
/// have users with the same identity, and one user can connect to many namespaces.
pub const IDENTITY_SHARES: usize = 2;
/// One namespace's unlogged events in the reserve of a queue. Further ones are dropped.
pub const UNLOGGED_RESERVE_PER_NAMESPACE_MAX: usize = super::RELAY_QUEUE_MAX / 8;
/// Stream consumers of all namespaces on this node. Each one buffers a page.
pub const FOLLOWERS_PER_NODE_MAX: usize = 2 * super::FOLLOWERS_MAX;
/// The records and rooms that one read for all watched rooms examines: about 20,000 changes of one
/// namespace, in some 20 ms. Above its share, a namespace's rooms are read separately.
pub const PRESENCE_READ_STEPS_MAX: usize = 128 * 1024;
/// The bytes of members in the result of that read: 2,000 of the largest statuses. A room whose
/// members exceed the namespace's share is read separately.
pub const PRESENCE_READ_BYTES_MAX: usize = 2 << 20;
/// Copying so many members, or sending a diff to so many sockets, costs one unit of admission.
pub const PRESENCE_ITEMS_PER_UNIT: usize = 16;
/// The memory of a watched room without members: its task, its channel and its first tree nodes.
pub const PRESENCE_ROOM_BYTES: usize = 6 * 1024;
/// The memory of one subscription: its socket handle, its permits and the task that awaits its end.
pub const PRESENCE_SUBSCRIBER_BYTES: usize = 1024;
/// The memory of one member of a watched room in a half-full tree, without its contents.
pub const PRESENCE_MEMBER_BYTES: usize = 224;

/// A stream consumer can hold an API connection of its own.
const FOLLOWER_BYTES: usize = super::API_CONNECTION_BYTES + super::TLS_CONNECTION_BYTES;

/// The stream consumers of all namespaces on a node whose pool `connections` has this size. Their
/// connections must leave most of the pool to clients.
#[must_use]
pub fn followers_per_node(connections_bytes: usize) -> usize {
    (connections_bytes / 8 * 3 / FOLLOWER_BYTES).min(FOLLOWERS_PER_NODE_MAX)
}

/// The further stream consumers that namespaces share while `free` bytes of the pool `connections`
/// are left. They leave half of the pool's reserve to clients.
#[must_use]
pub fn further_followers(free: usize, capacity: usize) -> usize {
    let spare = free.saturating_sub(capacity / super::CONNECTIONS_RESERVE_DIVISOR / 2);
    (spare / FOLLOWER_BYTES).div_ceil(super::connection_share_divisor(free, capacity))
}

/// The presence rooms of all namespaces on a node with this `memory-limit`.
#[must_use]
pub fn presence_rooms_per_node(memory_limit: usize) -> usize {
    (memory_limit / (64 * 1024)).min(65_536)
}

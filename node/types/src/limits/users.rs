//! One user's share of the limits that all clients of a node have in common.
//!
//! `roomcast_limits_reached_total` counts how often each share is reached.

/// Operations of one user that wait for a group's log. Above this, the user's next event waits.
pub const OPERATIONS_PER_USER_MAX: usize = 2048;
/// An operation counts once more for each multiple of this size, so bytes are shared too.
/// A node with little memory uses a smaller size.
pub const OPERATION_UNIT_BYTES: usize = 8 * 1024;
/// The units into which uploads divide the pool `requests`.
pub const UPLOAD_UNITS: usize = 2048;
/// The units of one user's uploads. Further uploads wait. A namespace gets four fifths of the pool,
/// so at least seven users are needed to fill its share.
pub const UPLOAD_UNITS_PER_USER: usize = UPLOAD_UNITS / 8;
/// Connects of one user that wait for the log. Further ones wait outside the node's queue.
pub const CONNECTS_PER_USER_MAX: usize = super::CONNECTING_MAX / 16;
/// Events of one user that backends and webhooks handle at once. Further ones wait.
pub const CALLS_PER_USER_MAX: usize = super::WEBHOOKS_RUNNING_MAX / 4;
/// Undelivered disconnect webhooks of one user. Further ones are dropped and counted.
pub const WEBHOOK_NOTICES_PER_USER_MAX: usize = super::WEBHOOK_NOTICES_MAX / 4;
/// Different rooms whose presence one user watches. Above this, `presence` fails with `overloaded`.
pub const PRESENCE_ROOMS_PER_USER_MAX: usize = super::PRESENCE_ROOMS_MAX / 16;
/// A namespace's tracked rooms from which a guest cannot add another. It can pose as many users.
pub const PRESENCE_ROOMS_OF_GUESTS_MAX: usize = super::PRESENCE_ROOMS_MAX / 2;
/// Unanswered `presence` requests of one user. Further ones fail with `overloaded`.
pub const PRESENCE_REQUESTS_PER_USER_MAX: usize = super::PRESENCE_REQUESTS_MAX / 4;
/// Connects with one identity's token that handlers decide about at once. Further ones wait.
pub const ADMISSIONS_PER_USER_MAX: usize = super::WEBHOOKS_RUNNING_MAX / 4;
/// Pages of history or members that are read for one user at once. Further requests wait.
pub const HISTORY_READS_PER_USER_MAX: usize = 16;
/// Volatile events of one user in the queue of a fan-out or for a peer. Further ones are dropped.
pub const VOLATILE_PER_USER_MAX: usize = super::RELAY_QUEUE_MAX / 2;
/// After a namespace has used half of its rooms or of its publishes, a user gets this fraction of
/// the limit. At least 16 users are then needed to use up the rest.
pub const USER_SHARE_DIVISOR: usize = 32;

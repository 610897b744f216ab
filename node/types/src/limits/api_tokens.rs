//! The part of a node's API port that is available to tokens that are limited to namespaces.
//!
//! A request above a limit fails with `overloaded`, which `roomcast_overloads_total` counts.

/// Running requests of all limited tokens. Together with the streams, they cannot occupy all
/// connections of the port.
pub const LIMITED_REQUESTS_MAX: usize = 512;
/// Running requests of all limited tokens that list namespaces or fences.
pub const LIMITED_SCANS_MAX: usize = 16;
/// Stream consumers of all limited tokens.
pub const LIMITED_FOLLOWERS_MAX: usize = super::FOLLOWERS_PER_NODE_MAX / 4 * 3;
/// Backends of all limited tokens.
pub const LIMITED_BACKENDS_MAX: usize = super::BACKENDS_MAX / 4 * 3;
/// The tokens with one name get at most one of this many parts of each limit above.
pub const LIMITED_TOKEN_PARTS: usize = 8;
/// Bytes of the registrations of one backend with a limited token. More are `too_large`, which
/// `roomcast_limits_reached_total` counts.
pub const LIMITED_HELLO_BYTES_MAX: usize = super::BACKEND_LIST_BYTES_MAX / super::BACKENDS_MAX / 2;

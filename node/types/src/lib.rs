//! Values and limits that every crate of the node shares. This crate does no I/O.
//!
//! - `ids`: node, group and socket identifiers, and the source of random numbers.
//! - `limits`: every built-in limit, with its reason.
//! - `units`: durations and sizes as text.
//! - `rights`: the permissions that a client can have in a room.
//! - `namespace_pattern`: patterns that select namespaces.
//! - `json_object`: builds JSON around users' JSON text.
//! - `costs`: the marker for instruction counts.
//! - `fuzz`: mutation fuzzing, for tests only.

#![cfg_attr(test, allow(clippy::unwrap_used))]

pub mod costs;
#[cfg(any(test, feature = "testing"))]
pub mod fuzz;
pub mod ids;
pub mod json_object;
pub mod limits;
pub mod namespace_pattern;
pub mod rights;
pub mod units;

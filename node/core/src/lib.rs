//! Identifiers and limits that every crate of the node shares. This crate does no I/O.
//!
//! - `ids`: node, group and socket identifiers, and the source of random numbers.
//! - `limits`: every built-in limit, with its reason.
//! - `costs`: the marker for instruction counts.

#![cfg_attr(test, allow(clippy::unwrap_used))]

pub mod costs;
pub mod ids;
pub mod limits;

//! Tests Socket.IO v5 in literal bytes: packets, namespaces, recovery, disconnects and emits. Where
//! the specification is silent, the tests expect the behaviour of the Node.js server.

// `allow-unwrap-in-tests` knows test functions only, not what they share.
#![allow(clippy::unwrap_used)]

mod app;
mod clients;
mod cluster;
mod conformance;
mod disconnects;
mod emits;
mod handler;
mod namespaces;
mod packets;
mod polling;
mod recovery;
mod subscribers;

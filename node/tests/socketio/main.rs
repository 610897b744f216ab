//! Socket.IO as clients see it, in literal bytes: packets, namespaces, recovery, goodbyes, and the
//! classes of emit on three nodes. (Socket.IO v5; where it is silent, what the reference was
//! measured to do.)

// `allow-unwrap-in-tests` knows test functions only, not what they share.
#![allow(clippy::unwrap_used)]

mod app;
mod clients;
mod cluster;
mod conformance;
mod emits;
mod goodbyes;
mod handler;
mod namespaces;
mod packets;
mod polling;
mod recovery;
mod subscribers;
mod wire;

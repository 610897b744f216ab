//! Tests Rust applications end to end: a server from the builder, and our client over loopback.

mod cluster;
mod follow;
mod node;
mod operator;
mod server;
mod socket;

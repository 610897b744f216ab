//! Tests of the client against a scripted server.

#![allow(clippy::unwrap_used, reason = "tests fail by panicking")]

mod auth;
mod connect;
mod decoding;
mod drain;
mod fake;
mod first_join;
mod outages;
mod pubsub;
mod reconnect;
mod resume;
mod subscription;
mod tls;
mod version;

//! Tests that run the `roomcast` binary.

#![allow(clippy::unwrap_used, reason = "tests fail by panicking")]

mod command_line;
mod dev;

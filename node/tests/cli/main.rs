//! Tests that run the `roomcast` binary.

#![allow(clippy::unwrap_used, reason = "tests fail by panicking")]

mod check;
mod command_line;
mod data_dir;
mod dev;
mod document;
mod serve;
mod warnings;

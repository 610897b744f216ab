//! Tests the Rust client against real nodes and against npm `socket.io`, on every transport.
//!
//! - `support`: servers, clients and an in-memory offset store.
//! - `cutter`: makes a proxy cut connections at random bytes.
//! - `protocol`: events, acknowledgements, limits and upgrades.
//! - `cuts`: the seeded search for lost and duplicated events.
//! - `features`: the parts that need Roomcast.
//! - `tokens`: room tokens and changes of the user.
//! - `command`: `roomcast client`.

mod command;
mod cuts;
mod cutter;
mod features;
mod protocol;
mod support;
mod tokens;

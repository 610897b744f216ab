//! Delivers events from a group's Raft log to this node's sockets.
//!
//! - `replica`: the state machine, which applies entries and reports their effects.
//! - `apply_time`: the longest time that an entry has recently taken.
//! - `window_cuts`: reports evictions that shorten a window.
//! - `fanout`: delivers the effects to live sockets.
//! - `encoded`: encodes an event once for all sockets.
//! - `meta`: the metadata argument, and which sockets see senders.
//! - `source`: who published an event.
//! - `index`: the room membership of this node's sockets.
//! - `socket`: the delivery state of one socket.
//! - `catch_up`: replays the log to a socket that resumed or fell behind.
//! - `history`: reads events back from the log.
//! - `unlogged`: transient, volatile and local events.

mod apply_time;
pub(super) mod replica;
mod window_cuts;

pub(super) mod fanout;

pub(super) mod encoded;
pub(super) mod index;
pub(super) mod meta;
pub(super) mod source;

pub(super) mod socket;

pub(super) mod catch_up;
pub(super) mod history;

pub(super) mod unlogged;

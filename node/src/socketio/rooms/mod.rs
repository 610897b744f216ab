//! Reads the members and events of rooms, and joins rooms with a starting point or a token.
//!
//! - `query`: reads sockets, rooms and members.
//! - `lists`: the same reads for applications.
//! - `history`: reads a room's events in pages.
//! - `logged_event`: an event as applications read it.
//! - `single_event`: reads one event by its offset.
//! - `page_fit`: fits a page of history to what its client can receive.
//! - `join_replay`: joins with a starting point.
//! - `boundary`: offsets that lie between two events.
//! - `follow`: streams events and lifecycle records.
//! - `page_memory`: bounds the pages of the API's streams.
//! - `roster`: statuses, watches and local events for presence.
//! - `room_token`: joins a room with a room token.

pub(crate) mod boundary;
pub(super) mod follow;
pub(super) mod history;
pub(super) mod join_replay;
mod lists;
pub(super) mod logged_event;
mod page_fit;
mod page_memory;
pub(super) mod query;
pub(super) mod room_token;
pub(super) mod roster;
mod single_event;

//! Persistent collections: a clone shares its memory with the original.
//!
//! - `sorted`: the compact list that holds events, rooms and their indexes.
//! - `positions`: an ascending list of log positions.
//! - `members`: a set of sockets.
//! - `age_map`: a map that can evict its oldest entry.
//! - `timers`: timers in log time.

mod age_map;
mod members;
mod positions;
mod sorted;
mod timers;

pub(crate) use self::age_map::AgeMap;
pub(crate) use self::members::Members;
pub(crate) use self::positions::Positions;
pub(crate) use self::sorted::{Keyed, Sorted, SortedMap};
pub(crate) use self::timers::Timers;

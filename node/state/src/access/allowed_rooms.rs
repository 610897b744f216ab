//! Removes, on resume, the rooms that a client joined earlier and is no longer allowed to be in
//! (docs/internals/design.md, "Resume").
//!
//! Such a membership is erased as if it had never existed. The replay contains none of its events,
//! not even those from before the client went away. Rooms that the server put the session in are
//! kept, because they never depended on the client's permissions.

use std::collections::BTreeSet;

use roomcast_proto::command;

/// The rooms that a client is allowed to be in.
#[derive(Debug)]
pub(crate) struct AllowedRooms<'a> {
    rooms: BTreeSet<&'a str>,
    /// Sorted, and no prefix starts with another. Only the last prefix that sorts before a room
    /// name can match it, so each lookup is one binary search.
    prefixes: Vec<&'a str>,
    /// The rooms whose grants no longer hold.
    void_grants: BTreeSet<&'a str>,
}

impl<'a> AllowedRooms<'a> {
    pub(crate) fn new(allowed: &'a command::Allowed) -> Self {
        let sorted: BTreeSet<&str> = allowed.prefixes.iter().map(String::as_str).collect();
        let mut prefixes: Vec<&str> = Vec::with_capacity(sorted.len());
        for prefix in sorted {
            if prefixes.last().is_none_or(|last| !prefix.starts_with(last)) {
                prefixes.push(prefix);
            }
        }
        Self {
            rooms: allowed.rooms.iter().map(String::as_str).collect(),
            prefixes,
            void_grants: BTreeSet::new(),
        }
    }

    pub(crate) fn with_void_grants(mut self, rooms: &'a [String]) -> Self {
        self.void_grants.extend(rooms.iter().map(String::as_str));
        self
    }

    pub(crate) fn is_void(&self, room: &str) -> bool {
        self.void_grants.contains(room)
    }

    pub(crate) fn contains(&self, room: &str) -> bool {
        let before = self.prefixes.partition_point(|prefix| *prefix <= room);
        let prefix = before.checked_sub(1).map(|last| self.prefixes[last]);
        self.rooms.contains(room) || prefix.is_some_and(|prefix| room.starts_with(prefix))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rooms_are_allowed_by_exact_name_or_by_prefix() {
        let texts = |all: &[&str]| all.iter().map(|text| (*text).to_owned()).collect();
        let allowed = command::Allowed {
            rooms: texts(&["lobby", "team"]),
            prefixes: texts(&["team:red:", "user:", "team:red:old", "team:", "z"]),
            void_grants: Vec::new(),
        };
        let allowed = AllowedRooms::new(&allowed);
        for room in [
            "lobby",
            "team",
            "team:",
            "team:red:x",
            "team:zoo",
            "user:7",
            "zz",
        ] {
            assert!(allowed.contains(room), "{room}");
        }
        for room in ["", "lobby2", "teams", "tea", "user", "user9", "y"] {
            assert!(!allowed.contains(room), "{room}");
        }
        let none = command::Allowed::default();
        assert!(!AllowedRooms::new(&none).contains(""));
        let everything = command::Allowed {
            prefixes: texts(&["", "a"]),
            ..none
        };
        assert!(AllowedRooms::new(&everything).contains("b"));
    }
}

//! What one client may do in a namespace: the rules, with its claims put in, and what its token
//! gives it by itself.

use std::collections::BTreeMap;

use serde_json::Value;

use super::Rule;
use super::pattern::{Pattern, names};
use super::rights::{Right, Rights};
use crate::auth::jwt::Claims;
use roomcast_core::limits;

/// The claim that grants one token more than the rules do: `{"order:7": "join history"}`.
const ROOMS: &str = "rooms";

/// The error for a token whose claims expand to more than [`limits::GRANTED_ROOMS_MAX`] rooms.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "the claims of this token expand to more than {} rooms",
    limits::GRANTED_ROOMS_MAX
)]
pub struct TooMany;

/// What one client may do in a namespace: the policy's rules with the client's claims substituted,
/// plus the rights in the token's `rooms` claim.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Grants {
    rooms: BTreeMap<String, Rights>,
    /// Rights by prefix of the room name.
    beginnings: BTreeMap<String, Rights>,
    /// Whether the client may send private messages to sockets.
    to_sockets: bool,
}

impl Grants {
    pub(super) fn of(rules: &[Rule], claims: &Claims) -> Result<Self, TooMany> {
        let mut grants = Self::default();
        for Rule { rooms, rights } in rules {
            let (parts, is_beginning) = match rooms {
                Pattern::Sockets => {
                    grants.to_sockets = true;
                    continue;
                }
                Pattern::Rooms {
                    parts,
                    is_beginning,
                } => (parts, *is_beginning),
            };
            let room = limits::GRANTED_ROOMS_MAX - grants.len();
            for name in names(parts, claims, room).ok_or(TooMany)? {
                let map = match is_beginning {
                    true => &mut grants.beginnings,
                    false => &mut grants.rooms,
                };
                add(map, name, *rights);
            }
        }
        let own = claims.all().get(ROOMS).and_then(Value::as_object);
        for (name, words) in own.into_iter().flatten() {
            if grants.len() >= limits::GRANTED_ROOMS_MAX {
                return Err(TooMany);
            }
            // An unknown right, perhaps of a later version, does not invalidate the others.
            let words = words.as_str().unwrap_or_default().split([' ', ',']);
            let known = words.filter_map(|word| Rights::parse(word).ok());
            let rights = known.fold(Rights::default(), Rights::and);
            add(&mut grants.rooms, name.clone(), rights);
        }
        Ok(grants)
    }

    fn len(&self) -> usize {
        self.rooms.len() + self.beginnings.len()
    }

    /// Returns the client's rights in a room.
    #[must_use]
    pub fn rights(&self, room: &str) -> Rights {
        let named = self.rooms.get(room).copied().unwrap_or_default();
        let beginnings = self.beginnings.iter();
        let fitting = beginnings.filter(|(beginning, _)| room.starts_with(beginning.as_str()));
        fitting.fold(named, |rights, (_, more)| rights.and(*more))
    }

    /// Whether the client may publish to the private rooms of sockets.
    #[must_use]
    pub fn reaches_sockets(&self) -> bool {
        self.to_sockets
    }

    /// Returns the rooms that the client joins automatically.
    pub fn joined(&self) -> impl Iterator<Item = &str> {
        let rooms = self.rooms.iter();
        let joined = rooms.filter(|(_, rights)| rights.has(Right::Joined));
        joined.map(|(room, _)| room.as_str())
    }

    /// Returns the rooms that the client may be a member of, as exact names and as prefixes.
    #[must_use]
    pub fn may_be_in(&self) -> (Vec<String>, Vec<String>) {
        let of = |map: &BTreeMap<String, Rights>| {
            let rooms = map.iter().filter(|(_, rights)| rights.may_be_in());
            rooms.map(|(room, _)| room.clone()).collect()
        };
        (of(&self.rooms), of(&self.beginnings))
    }

    /// Returns the client's rights for display, one entry per room or prefix. The entry of a room
    /// combines all rules that match it.
    pub fn lines(&self) -> impl Iterator<Item = (String, Rights)> {
        let rooms = self.rooms.keys();
        let rooms = rooms.map(|room| (room.clone(), self.rights(room)));
        let beginnings = self.beginnings.iter();
        let beginnings = beginnings.map(|(room, rights)| (format!("{room}*"), *rights));
        let sockets = self.to_sockets.then(|| {
            let publish = Rights::only(Right::Publish);
            ("{socket}".to_owned(), publish)
        });
        rooms.chain(beginnings).chain(sockets)
    }
}

fn add(map: &mut BTreeMap<String, Rights>, name: String, rights: Rights) {
    let known = map.entry(name).or_default();
    *known = known.and(rights);
}

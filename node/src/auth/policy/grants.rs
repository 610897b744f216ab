//! What one client may do in a namespace: the rules, with its claims put in, and what its token
//! gives it by itself.

use std::collections::BTreeMap;

use serde_json::Value;

use super::Rule;
use super::pattern::{Pattern, names};
use super::rights::{Right, Rights};
use crate::auth::jwt::Claims;
use roomcast_core::limits;

/// The claim that gives one token more than the rules do: `{"order:7": "join history"}`.
const ROOMS: &str = "rooms";

/// The claims of a token stand for more rooms than [`limits::GRANTED_ROOMS_MAX`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "the claims of this token stand for more than {} rooms",
    limits::GRANTED_ROOMS_MAX
)]
pub struct TooMany;

/// See the module's text.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Grants {
    rooms: BTreeMap<String, Rights>,
    /// For every room whose name begins so.
    beginnings: BTreeMap<String, Rights>,
    /// It may send private messages to sockets.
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
            // A word of a later version takes nothing from the others.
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

    /// What may be done with a room.
    #[must_use]
    pub fn rights(&self, room: &str) -> Rights {
        let named = self.rooms.get(room).copied().unwrap_or_default();
        let beginnings = self.beginnings.iter();
        let fitting = beginnings.filter(|(beginning, _)| room.starts_with(beginning.as_str()));
        fitting.fold(named, |rights, (_, more)| rights.and(*more))
    }

    /// Whether it may publish to rooms that belong to sockets.
    #[must_use]
    pub fn reaches_sockets(&self) -> bool {
        self.to_sockets
    }

    /// The rooms that it is put into.
    pub fn joined(&self) -> impl Iterator<Item = &str> {
        let rooms = self.rooms.iter();
        let joined = rooms.filter(|(_, rights)| rights.has(Right::Joined));
        joined.map(|(room, _)| room.as_str())
    }

    /// The rooms that it may be in: names, and beginnings of names.
    #[must_use]
    pub fn may_be_in(&self) -> (Vec<String>, Vec<String>) {
        let of = |map: &BTreeMap<String, Rights>| {
            let rooms = map.iter().filter(|(_, rights)| rights.may_be_in());
            rooms.map(|(room, _)| room.clone()).collect()
        };
        (of(&self.rooms), of(&self.beginnings))
    }

    /// What it may do, a line for each room or beginning: all lines of the file that fit a room
    /// count together.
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

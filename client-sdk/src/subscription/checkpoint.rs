//! [`Checkpoint`]: the position of a subscription, and the rules that advance it. Does no I/O.
//!
//! There are two ways to continue. `pid` and `offset` resume the whole session. If that fails, a
//! new session joins the rooms with `after`.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::{Deserialize, Deserializer, Serialize};

use crate::event::ResumeToken;
use crate::pubsub::Joined;
use crate::resume::log_position;
use crate::state::Connected;
use crate::subscription::Gap;
use crate::subscription::position::{Position, Stage, Target};
use crate::typed::Meta;

/// Everything that a subscription needs to continue in another process. Serialize it with serde.
///
/// Keep it secret, because it is enough to take the session over.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Stored", into = "Stored")]
pub struct Checkpoint {
    pub(super) namespace: String,
    /// The rooms that need no token.
    rooms: BTreeSet<String>,
    /// The position in `rooms`.
    plain: Position,
    token_rooms: BTreeMap<String, Position>,
    pid: Option<String>,
    /// The trailing offset of the session's last handled event.
    pub(super) offset: Option<String>,
    /// A gap that the application has not received yet.
    pub(super) gap: Option<Gap>,
}

impl Checkpoint {
    pub(super) fn new(namespace: String, after: Option<String>) -> Self {
        Self {
            namespace,
            plain: Position {
                after,
                ..Position::default()
            },
            ..Self::default()
        }
    }

    fn is_new(&self) -> bool {
        self.plain.stage == Stage::New
    }

    /// Whether there are rooms without a token, and they start at their first join.
    pub(super) fn starts_live(&self) -> bool {
        self.is_new() && self.plain.after.is_none() && !self.rooms.is_empty()
    }

    /// Sets the rooms. A stored session that is in other rooms is given up.
    pub(super) fn set_rooms(&mut self, rooms: &BTreeSet<String>, token_rooms: BTreeSet<String>) {
        let rooms = rooms - &token_rooms;
        let is_changed = self.rooms != rooms || !self.token_rooms.keys().eq(&token_rooms);
        // The shared position says nothing about a room that had its own, or if there was no room.
        let is_known = rooms
            .iter()
            .all(|room| !self.rooms.is_empty() && !self.token_rooms.contains_key(room));
        self.token_rooms
            .retain(|room, _| token_rooms.contains(room));
        for room in token_rooms {
            let start = match self.is_new() || self.rooms.contains(&room) {
                true => self.plain.clone(),
                false => Position::default(),
            };
            self.token_rooms.entry(room).or_insert(start);
        }
        if is_changed && !self.is_new() {
            self.pid = None;
            self.record_gap("rooms_changed", is_known);
            self.lose_session("rooms_changed");
        }
        self.rooms = rooms;
    }

    pub(super) fn token(&self) -> Option<ResumeToken> {
        (!self.is_new()).then(|| ResumeToken {
            pid: self.pid.clone(),
            offset: self.offset.clone(),
        })
    }

    /// The joins that a session needs.
    pub(super) fn targets(&self) -> Vec<Target> {
        let plain = (!self.rooms.is_empty()).then_some(Target::Plain);
        let others = self.token_rooms.keys().cloned().map(Target::TokenRoom);
        plain.into_iter().chain(others).collect()
    }

    pub(super) fn target_of(&self, room: &str) -> Option<Target> {
        match self.token_rooms.contains_key(room) {
            true => Some(Target::TokenRoom(room.to_owned())),
            false => self.rooms.contains(room).then_some(Target::Plain),
        }
    }

    pub(super) fn rooms(&self, target: &Target) -> Vec<String> {
        match target {
            Target::Plain => self.rooms.iter().cloned().collect(),
            Target::TokenRoom(room) => vec![room.clone()],
        }
    }

    pub(super) fn position(&self, target: &Target) -> &Position {
        match target {
            Target::Plain => &self.plain,
            Target::TokenRoom(room) => &self.token_rooms[room],
        }
    }

    fn position_mut(&mut self, target: Target) -> &mut Position {
        match target {
            Target::Plain => &mut self.plain,
            Target::TokenRoom(room) => self.token_rooms.entry(room).or_default(),
        }
    }

    fn positions(&mut self) -> impl Iterator<Item = &mut Position> {
        self.token_rooms.values_mut().chain([&mut self.plain])
    }

    pub(super) fn is_joined(&self) -> bool {
        self.plain.is_joined() && self.token_rooms.values().all(Position::is_joined)
    }

    /// `expects_session` is true if even a new checkpoint may have had a session.
    pub(super) fn on_connected(
        &mut self,
        now: &Connected,
        pid: Option<String>,
        expects_session: bool,
    ) {
        let report = now.resume.as_ref();
        let reason = report
            .and_then(|report| report.reason.as_deref())
            .unwrap_or("unknown");
        self.pid = pid;
        if !now.recovered {
            self.offset = None;
            // `unknown` is also the verdict on the first connect of a durable subscriber.
            if !self.is_new() || expects_session || reason != "unknown" {
                self.lose_session(reason);
            }
        }
        let from = report
            .filter(|_| now.recovered)
            .and_then(|it| log_position(it.from.as_ref()?));
        self.positions()
            .for_each(|it| it.on_connected(from.as_ref()));
        if self.rooms.is_empty() {
            self.plain.stage = Stage::Joined;
        }
    }

    fn lose_session(&mut self, reason: &str) {
        let mut is_verified = self.plain.lose_session();
        if self.rooms.is_empty() {
            is_verified = !self.token_rooms.is_empty();
        }
        for position in self.token_rooms.values_mut() {
            is_verified &= position.lose_session();
        }
        // The new user has not received the events before the previous user's positions.
        self.record_gap(reason, is_verified && reason != "other_identity");
    }

    /// The server has removed the socket from one of the rooms, so they must be joined again.
    pub(super) fn on_removed(&mut self, target: Target) {
        self.record_gap("removed", false);
        self.position_mut(target).stage = Stage::Joining;
    }

    fn record_gap(&mut self, reason: &str, rooms_complete: bool) {
        let reason = reason.to_owned();
        self.gap
            .get_or_insert(Gap {
                reason,
                rooms_complete,
            })
            .rooms_complete &= rooms_complete;
    }

    pub(super) fn on_joined(&mut self, target: Target, joined: Joined) {
        if !self.position_mut(target).on_joined(joined) {
            self.record_gap("dropped", false);
        }
    }

    /// Whether a gap is ready to be reported. Its extent is known only after the join.
    pub(super) fn has_gap(&self) -> bool {
        self.gap.is_some() && self.is_joined()
    }

    pub(super) fn take_gap(&mut self) -> Option<Gap> {
        self.has_gap().then(|| self.gap.take())?
    }

    pub(super) fn on_event(&mut self, offset: Option<&str>, meta: Option<&Meta>) {
        if let Some(offset) = offset {
            self.offset = Some(offset.to_owned());
        } else if self.pid.is_some() {
            // The event is not logged, and the position in its metadata may be an old one.
            return;
        }
        let Some(meta) = meta else {
            // The position in the rooms is unknown now, and an old one would repeat events.
            let joined = self.positions().filter(|it| it.is_joined());
            return joined.for_each(|it| it.after = None);
        };
        // Events for other rooms can precede a replay although their offsets are later.
        for room in &meta.rooms {
            if let (Some(target), Some(offset)) = (self.target_of(room), &meta.offset) {
                self.position_mut(target).on_event(offset);
            }
        }
    }
}

/// The serialized form. Applications store it, so the names and the order of its fields are fixed.
#[derive(Serialize, Deserialize)]
#[serde(rename = "Checkpoint")]
struct Stored {
    namespace: String,
    rooms: BTreeSet<String>,
    stage: Stage,
    pid: Option<String>,
    offset: Option<String>,
    after: Option<String>,
    after_join: Option<String>,
    gap: Option<Gap>,
    #[serde(default, deserialize_with = "or_empty")]
    token_rooms: BTreeMap<String, Position>,
}

/// A format without field names reports the end of an older checkpoint as an error.
fn or_empty<'de, D: Deserializer<'de>>(from: D) -> Result<BTreeMap<String, Position>, D::Error> {
    Ok(BTreeMap::deserialize(from).unwrap_or_default())
}

impl From<Stored> for Checkpoint {
    fn from(from: Stored) -> Self {
        Self {
            namespace: from.namespace,
            rooms: from.rooms,
            plain: Position {
                stage: from.stage,
                after: from.after,
                after_join: from.after_join,
            },
            token_rooms: from.token_rooms,
            pid: from.pid,
            offset: from.offset,
            gap: from.gap,
        }
    }
}

impl From<Checkpoint> for Stored {
    fn from(from: Checkpoint) -> Self {
        Self {
            namespace: from.namespace,
            rooms: from.rooms,
            stage: from.plain.stage,
            pid: from.pid,
            offset: from.offset,
            after: from.plain.after,
            after_join: from.plain.after_join,
            gap: from.gap,
            token_rooms: from.token_rooms,
        }
    }
}

impl fmt::Debug for Checkpoint {
    /// Omits the pid, which must not be logged.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Checkpoint")
            .field("stage", &self.plain.stage)
            .field("offset", &self.offset)
            .field("after", &self.plain.after)
            .field("token_rooms", &self.token_rooms)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_starting_point_never_lies_before_a_handled_event() {
        // Checkpoints of version 0.2.0 have no `token_rooms`.
        let stored = json!({"namespace": "/", "rooms": ["a"], "stage": "joined"});
        let mut checkpoint: Checkpoint = serde_json::from_value(stored).unwrap();
        for (trailing, offset) in [
            ("z.5.0", "z.5.0"),
            ("z.6.0.1.0", "y.1.0"),
            ("z.6.0.2.0", "z.2.0"),
        ] {
            let meta = json!({ "offset": offset, "rooms": ["a"], "origin": "server" });
            checkpoint.on_event(Some(trailing), Some(&serde_json::from_value(meta).unwrap()));
            assert_eq!(checkpoint.plain.after.as_deref(), Some("z.5.0"));
        }
        checkpoint.on_event(Some("z.7.0"), None);
        assert_eq!(checkpoint.plain.after, None);
    }
}

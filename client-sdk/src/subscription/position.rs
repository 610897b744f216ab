//! [`Position`]: how far a subscription has read the rooms of one join. Does no I/O.

use serde::{Deserialize, Serialize};

use crate::pubsub::Joined;

/// The rooms of one join. A join with a room token can name only one room.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Target {
    /// All rooms that need no token.
    Plain,
    TokenRoom(String),
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Position {
    pub(super) stage: Stage,
    /// The log position up to which the events of the rooms were handled. It does not advance
    /// during a join, so that a repeated join gets the verdict for the same range.
    pub(super) after: Option<String>,
    /// The value of `after` once the join is acknowledged, if events have overtaken that
    /// acknowledgement.
    pub(super) after_join: Option<String>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Stage {
    /// The subscription has never had a session.
    #[default]
    New,
    /// The session's join is not acknowledged yet.
    Joining,
    Joined,
}

impl Position {
    pub(super) fn is_joined(&self) -> bool {
        self.stage == Stage::Joined
    }

    /// `from` is the log position at which a recovered session continues.
    pub(super) fn on_connected(&mut self, from: Option<&String>) {
        if !self.is_joined() {
            self.stage = Stage::Joining;
            if self.after.is_none() && self.after_join.is_none() {
                // The session may be in the rooms already, with events from before the coming join.
                self.after_join = from.cloned();
            }
        }
    }

    /// Returns whether all events up to the new starting point are known to be handled.
    pub(super) fn lose_session(&mut self) -> bool {
        // Without the verdict of the old session's join, its replay may have been incomplete.
        let is_verified = self.after.is_some() && self.after_join.is_none();
        self.after = self.after_join.take().or(self.after.take());
        self.stage = Stage::Joining;
        is_verified
    }

    /// Returns false if events after the starting point are missing.
    pub(super) fn on_joined(&mut self, joined: Joined) -> bool {
        let is_complete = self.after.take_if(|_| !joined.complete).is_none();
        self.after = self
            .after_join
            .take()
            .or(self.after.take())
            .or(Some(joined.offset));
        self.stage = Stage::Joined;
        is_complete
    }

    pub(super) fn on_event(&mut self, offset: &str) {
        match self.stage {
            // A backend's join can replay older events of the same rooms.
            Stage::Joined if self.after.as_ref().is_some_and(|at| precedes(offset, at)) => {}
            Stage::Joined => self.after = Some(offset.to_owned()),
            Stage::New | Stage::Joining => self.after_join = Some(offset.to_owned()),
        }
    }
}

/// Compares two offsets that are both valid in the current log. Their epochs may differ, because
/// events from copies of disks keep their offsets.
fn precedes(first: &str, second: &str) -> bool {
    let position = |text: &str| {
        let at = text
            .parse::<roomcast_proto::offset::ResumeOffset>()
            .ok()?
            .event();
        Some((at.index, at.op))
    };
    position(first)
        .zip(position(second))
        .is_some_and(|(first, second)| first < second)
}

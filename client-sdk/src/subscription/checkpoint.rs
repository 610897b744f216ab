//! [`Checkpoint`]: the position of a subscription, and the rules that advance it. Does no I/O.
//!
//! There are two ways to continue. `pid` and `offset` resume the whole session. If that fails, a
//! new session joins the rooms with `after`.

use std::collections::BTreeSet;
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::event::ResumeToken;
use crate::pubsub::Joined;
use crate::resume::log_position;
use crate::state::Connected;
use crate::subscription::Gap;
use crate::typed::Meta;

/// Everything that a subscription needs to continue in another process. Serialize it with serde.
///
/// Keep it secret, because it is enough to take the session over.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Checkpoint {
    pub(super) namespace: String,
    pub(super) rooms: BTreeSet<String>,
    stage: Stage,
    pid: Option<String>,
    /// The trailing offset of the session's last handled event.
    pub(super) offset: Option<String>,
    /// The log position up to which the events of the rooms were handled. It does not advance
    /// during a join, so that a repeated join gets the verdict for the same range.
    pub(super) after: Option<String>,
    /// The value of `after` once the join is acknowledged, if events have overtaken that
    /// acknowledgement.
    after_join: Option<String>,
    /// A gap that the application has not received yet.
    gap: Option<Gap>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Stage {
    /// The subscription has never had a session.
    #[default]
    New,
    /// The session's join is not acknowledged yet.
    Joining,
    Joined,
}

impl Checkpoint {
    pub(super) fn new(namespace: String, after: Option<String>) -> Self {
        Self {
            namespace,
            after,
            ..Self::default()
        }
    }

    /// Sets the rooms. A stored session that is in other rooms is given up.
    pub(super) fn set_rooms(&mut self, rooms: BTreeSet<String>) {
        if self.stage != Stage::New && self.rooms != rooms {
            self.pid = None;
            self.lose_session("rooms_changed");
        }
        self.rooms = rooms;
    }

    pub(super) fn token(&self) -> Option<ResumeToken> {
        (self.stage != Stage::New).then(|| ResumeToken {
            pid: self.pid.clone(),
            offset: self.offset.clone(),
        })
    }

    pub(super) fn is_joined(&self) -> bool {
        self.stage == Stage::Joined
    }

    /// `expects_session` is true if the application supplied a resume token.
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
            if self.stage != Stage::New || expects_session || reason != "unknown" {
                self.lose_session(reason);
            }
        } else if self.after.is_none() && self.after_join.is_none() && !self.is_joined() {
            // The session may be in the rooms already, with events from before the coming join.
            self.after_join = report.and_then(|report| log_position(report.from.as_ref()?));
        }
        if self.rooms.is_empty() {
            self.stage = Stage::Joined;
        } else if self.stage == Stage::New {
            self.stage = Stage::Joining;
        }
    }

    fn lose_session(&mut self, reason: &str) {
        // Without the verdict of the old session's join, its replay may have been incomplete.
        let is_verified = self.after.is_some() && self.after_join.is_none();
        self.record_gap(reason, is_verified && !self.rooms.is_empty());
        self.after = self.after_join.take().or(self.after.take());
        self.stage = Stage::Joining;
    }

    /// The server has removed the socket from one of the rooms, so they must be joined again.
    pub(super) fn on_removed(&mut self) {
        self.record_gap("removed", false);
        self.stage = Stage::Joining;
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

    pub(super) fn on_joined(&mut self, joined: Joined) {
        if self.after.take_if(|_| !joined.complete).is_some() {
            self.record_gap("dropped", false);
        }
        self.after = self
            .after_join
            .take()
            .or(self.after.take())
            .or(Some(joined.offset));
        self.stage = Stage::Joined;
    }

    /// Whether a gap is ready to be reported. Its extent is known only after the join.
    pub(super) fn has_gap(&self) -> bool {
        self.is_joined() && self.gap.is_some()
    }

    pub(super) fn take_gap(&mut self) -> Option<Gap> {
        self.gap.take_if(|_| self.stage == Stage::Joined)
    }

    pub(super) fn on_event(&mut self, offset: Option<&str>, meta: Option<&Meta>) {
        if let Some(offset) = offset {
            self.offset = Some(offset.to_owned());
        } else if self.pid.is_some() {
            // The event is not logged, and the position in its metadata may be an old one.
            return;
        }
        if meta.is_none() && self.is_joined() {
            // The position in the rooms is unknown now, and an old one would repeat events.
            self.after = None;
        }
        // Events for other targets can precede a replay although their offsets are later.
        if let Some(Meta {
            offset: Some(position),
            rooms,
            ..
        }) = meta
            && rooms.iter().any(|room| self.rooms.contains(room))
            // A backend's join can replay older events of the same rooms.
            && !(self.is_joined() && self.after.as_ref().is_some_and(|at| precedes(position, at)))
        {
            match self.stage {
                Stage::Joined => self.after = Some(position.clone()),
                Stage::New | Stage::Joining => self.after_join = Some(position.clone()),
            }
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

impl fmt::Debug for Checkpoint {
    /// Omits the pid, which must not be logged.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Checkpoint")
            .field("stage", &self.stage)
            .field("offset", &self.offset)
            .field("after", &self.after)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_starting_point_never_lies_before_a_handled_event() {
        let mut checkpoint = Checkpoint {
            rooms: ["a".into()].into(),
            stage: Stage::Joined,
            ..Checkpoint::default()
        };
        for (trailing, offset) in [
            ("z.5.0", "z.5.0"),
            ("z.6.0.1.0", "y.1.0"),
            ("z.6.0.2.0", "z.2.0"),
        ] {
            let meta = json!({ "offset": offset, "rooms": ["a"], "origin": "server" });
            checkpoint.on_event(Some(trailing), Some(&serde_json::from_value(meta).unwrap()));
            assert_eq!(checkpoint.after.as_deref(), Some("z.5.0"));
        }
        checkpoint.on_event(Some("z.7.0"), None);
        assert_eq!(checkpoint.after, None);
    }
}

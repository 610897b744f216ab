//! The net change of a room's membership between two log positions.
//!
//! A socket that both joined and left in between is not reported.

use roomcast_proto::offset::Offset;
use roomcast_state::queries::RosterMember;
use roomcast_types::ids::SocketId;
use roomcast_types::json_object::JsonObject;
use roomcast_types::limits;

use crate::pubsub::members::{data_json, insert_status, member_bytes, member_json};

/// The size of a socket ID in a list.
const ID_BYTES: usize = 25;

/// The net change of a room's membership. Its size is bounded, however much changed.
#[derive(Debug, Default)]
pub(super) struct Diff {
    /// The number of changed members.
    ids: usize,
    /// The approximate encoded size.
    bytes: usize,
    join: Vec<JsonObject>,
    leave: Vec<String>,
    away: Vec<String>,
    back: Vec<String>,
    update: Vec<JsonObject>,
}

impl Diff {
    /// Records the change of one socket. `None` means that it was not, or is not, a member.
    pub(super) fn note(&mut self, before: Option<&RosterMember>, now: Option<&RosterMember>) {
        if same(before, now) {
            return;
        }
        match (before, now) {
            (Some(before), Some(now)) if before.identity == now.identity => {
                let is_updated = before.data != now.data || before.status != now.status;
                if !self.fits(if is_updated {
                    member_bytes(now)
                } else {
                    ID_BYTES
                }) {
                    return;
                }
                let id = now.id.to_string();
                if is_updated {
                    let mut update = JsonObject::default()
                        .with("id", &id)
                        .with("data", data_json(now));
                    if before.status.is_some() || now.status.is_some() {
                        insert_status(&mut update, now);
                    }
                    self.update.push(update);
                }
                if before.connected != now.connected {
                    let list = if now.connected {
                        &mut self.back
                    } else {
                        &mut self.away
                    };
                    list.push(id);
                }
            }
            (_, Some(member)) | (Some(member), None) => self.replace(member.id, now),
            (None, None) => {}
        }
    }

    /// Records the state of a socket whose earlier state is unknown or irrelevant.
    pub(super) fn replace(&mut self, id: SocketId, now: Option<&RosterMember>) {
        if self.fits(now.map_or(ID_BYTES, member_bytes)) {
            match now {
                Some(member) => self.join.push(member_json(member)),
                None => self.leave.push(id.to_string()),
            }
        }
    }

    /// Counts one more change, and returns whether the diff can still be sent.
    fn fits(&mut self, bytes: usize) -> bool {
        self.ids += 1;
        self.bytes += bytes;
        !self.is_too_large()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.ids == 0
    }

    /// Whether the diff is too large to send. Further changes are then only counted.
    fn is_too_large(&self) -> bool {
        self.ids > limits::PRESENCE_DIFF_MAX || self.bytes > limits::PAGE_BYTES_MAX
    }

    /// Adds the non-empty lists to `object`. Returns false and adds none if they are too large.
    pub(super) fn write(self, object: &mut JsonObject) -> bool {
        if self.is_too_large() {
            return false;
        }
        for (name, list) in [("join", self.join), ("update", self.update)] {
            if !list.is_empty() {
                object.insert(name, list);
            }
        }
        for (name, list) in [
            ("leave", self.leave),
            ("away", self.away),
            ("back", self.back),
        ] {
            if !list.is_empty() {
                object.insert(name, list);
            }
        }
        true
    }
}

/// Returns the fields that every diff has.
pub(super) fn diff_fields(room: &str, from: Offset, end: Offset, count: usize) -> JsonObject {
    let mut object = JsonObject::default();
    object.insert("room", room);
    object.insert("from", from.to_string());
    object.insert("offset", end.to_string());
    object.insert("count", count);
    object
}

/// Whether two states look the same to a client. Diffs do not report changes of `since`.
fn same(before: Option<&RosterMember>, now: Option<&RosterMember>) -> bool {
    let shown = |member: &RosterMember| {
        (
            member.connected,
            member.identity.clone(),
            member.data.clone(),
            member.status.clone(),
        )
    };
    before.map(shown) == now.map(shown)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn member(number: u16, connected: bool, data: &'static str) -> RosterMember {
        let mut id = [0; 16];
        id[..2].copy_from_slice(&number.to_be_bytes());
        let member = roomcast_state::Member {
            id: SocketId(id),
            connected,
            since_ms: u64::from(number),
            identity: Some("ann".into()),
            data: data.as_bytes().into(),
        };
        RosterMember {
            member,
            status: None,
        }
    }

    fn write_diff(before: Option<&RosterMember>, now: Option<&RosterMember>) -> Value {
        let mut diff = Diff::default();
        diff.note(before, now);
        let mut object = JsonObject::default();
        assert_eq!(diff.is_empty(), same(before, now));
        diff.write(&mut object);
        json!(object)
    }

    #[test]
    fn a_diff_contains_only_net_changes() {
        let here = member(1, true, "1");
        let id = here.id.to_string();
        let away = member(1, false, "1");
        let other = member(1, true, "2");
        let (mut later, mut renamed) = (here.clone(), here.clone());
        later.member.since_ms = 99;
        renamed.member.identity = None;
        let update = json!([{ "id": id, "data": 2 }]);
        for (before, now, expected) in [
            (None, None, json!({})),
            (Some(&here), Some(&here), json!({})),
            // A member that disconnected and recovered, or left and joined again, is not reported.
            (Some(&here), Some(&later), json!({})),
            (None, Some(&here), json!({ "join": [member_json(&here)] })),
            (Some(&here), None, json!({ "leave": [id] })),
            (Some(&here), Some(&away), json!({ "away": [id] })),
            (Some(&away), Some(&here), json!({ "back": [id] })),
            (Some(&here), Some(&other), json!({ "update": update })),
            (
                Some(&away),
                Some(&other),
                json!({ "back": [id], "update": update }),
            ),
            (
                Some(&here),
                Some(&renamed),
                json!({ "join": [member_json(&renamed)] }),
            ),
        ] {
            assert_eq!(write_diff(before, now), expected, "{before:?} {now:?}");
        }
    }

    #[test]
    fn a_diff_over_the_member_or_byte_limit_is_marked_too_large() {
        let mut diff = Diff::default();
        for number in 0..limits::PRESENCE_DIFF_MAX as u16 {
            diff.note(Some(&member(number, true, "1")), None);
        }
        assert!(!diff.is_too_large());
        diff.note(None, Some(&member(u16::MAX, true, "1")));
        assert!(diff.is_too_large());
        assert_eq!(
            (diff.leave.len(), diff.join.len()),
            (limits::PRESENCE_DIFF_MAX, 0)
        );

        let mut diff = Diff::default();
        let mut large = member(1, true, "");
        large.member.data = vec![b'1'; limits::PAGE_BYTES_MAX].into();
        diff.note(None, Some(&large));
        assert!(diff.is_too_large() && diff.join.is_empty());
    }
}

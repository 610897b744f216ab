//! The members of a room, as a client derives them from presence lists and diffs.

use std::collections::BTreeMap;

use serde_json::Value;

use crate::offset::Offset;

/// A room's members as of an offset.
#[derive(Debug, Clone, Default)]
pub struct MemberList {
    /// Whether each member is away, by socket id.
    pub is_away: BTreeMap<String, bool>,
    /// The number of diffs that were applied.
    pub diffs: u64,
    offset: Option<Offset>,
}

impl MemberList {
    /// The value of `after` in the next subscription.
    pub(super) fn offset(&self) -> Option<String> {
        self.offset.map(|offset| offset.to_string())
    }

    /// Reads a list or a diff. Returns false if a diff does not continue the list, and an error if
    /// the result contradicts the node's count.
    pub(super) fn read(&mut self, message: &Value) -> Result<bool, String> {
        let offset_in = |field: &str| message[field].as_str().and_then(Offset::parse);
        let items = |field: &str| message[field].as_array().into_iter().flatten();
        let id = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        if message["members"].is_array() {
            self.is_away.clear();
        } else if message["more"] == true {
            return Ok(false);
        } else if offset_in("from") == self.offset {
            self.diffs += 1;
        } else {
            // A diff that was sent before the last acknowledgement is already part of the list.
            return Ok(offset_in("offset") <= self.offset);
        }
        for member in items("leave") {
            self.is_away.remove(&id(member));
        }
        for member in items("members").chain(items("join")) {
            self.is_away
                .insert(id(&member["id"]), member["state"] == "away");
        }
        for (field, is_away) in [("away", true), ("back", false)] {
            for member in items(field) {
                self.is_away
                    .entry(id(member))
                    .and_modify(|state| *state = is_away);
            }
        }
        self.offset = offset_in("offset");
        match message["count"] == self.is_away.len() {
            true => Ok(true),
            false => Err(format!("{} members after {message}", self.is_away.len())),
        }
    }
}

//! A room's member list, built from pages and diffs (docs/reference/events.md). Does no I/O.

use std::collections::BTreeMap;

use roomcast_proto::socketio::tree::{self, Literal};
use serde::Deserialize;
use serde_json::Value;

use crate::resume::is_before;
use crate::typed::decode_value;

/// A member in the list of a [`Presence`](crate::Presence).
#[derive(Debug, Clone, PartialEq, Deserialize)]
#[non_exhaustive]
pub struct PresenceMember {
    /// The socket's id.
    pub id: String,
    /// `connected`, or `away` while the session is disconnected but recoverable.
    pub state: String,
    /// The member's identity, if it has one.
    pub identity: Option<String>,
    /// Data from the member's token or from server-side handlers.
    #[serde(default, deserialize_with = "tree::literal")]
    pub data: Value,
    /// The value of [`Pubsub::set_status`](crate::Pubsub::set_status), or null. It is not verified.
    #[serde(default, deserialize_with = "tree::literal")]
    pub status: Value,
}

impl PresenceMember {
    /// False while the member is disconnected, but can still recover its session.
    pub fn is_connected(&self) -> bool {
        self.state == "connected"
    }

    /// Decodes `data`. Use an `Option` if it can be absent.
    ///
    /// # Errors
    /// The value has another type.
    pub fn decode_data<'a, T: Deserialize<'a>>(&'a self) -> serde_json::Result<T> {
        decode_value(&self.data)
    }

    /// Decodes `status`. Use an `Option` if it can be absent.
    ///
    /// # Errors
    /// The value has another type.
    pub fn decode_status<'a, T: Deserialize<'a>>(&'a self) -> serde_json::Result<T> {
        decode_value(&self.status)
    }
}

/// A page of members or a diff.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Update {
    /// Absent in a page.
    from: Option<String>,
    offset: String,
    count: usize,
    /// Where the next page starts.
    pub(super) next: Option<String>,
    /// The diff's lists were omitted.
    more: bool,
    #[serde(alias = "members")]
    join: Vec<PresenceMember>,
    leave: Vec<String>,
    away: Vec<String>,
    back: Vec<String>,
    update: Vec<Literal>,
}

/// The members by id, as of an offset.
#[derive(Debug, Default)]
pub(super) struct Roster {
    members: BTreeMap<String, PresenceMember>,
    /// Where the next diff starts.
    offset: String,
    /// The offset of the last page, which can be later than `offset`.
    page_offset: String,
}

impl Roster {
    pub(super) fn members(&self) -> Vec<PresenceMember> {
        self.members.values().cloned().collect()
    }

    /// The offset at which the list is exact. `None` before the first page, and until the diffs
    /// have reached the last page.
    pub(super) fn exact_at(&self) -> Option<&str> {
        let is_exact = !self.offset.is_empty() && !is_before(&self.offset, &self.page_offset);
        is_exact.then_some(&self.offset)
    }

    /// Applies the acknowledgement of a subscription, which is the first page or a diff.
    pub(super) fn start(&mut self, update: Update) {
        if update.from.is_none() {
            self.members.clear();
        }
        self.offset.clone_from(&update.offset);
        self.add_page(update);
    }

    pub(super) fn add_page(&mut self, page: Update) {
        self.page_offset.clone_from(&page.offset);
        self.merge(page);
    }

    /// Applies a diff. Returns false if changes were missed, so the client must subscribe again.
    pub(super) fn apply(&mut self, diff: Update) -> bool {
        if diff.more {
            return false;
        }
        if diff.from.as_ref() != Some(&self.offset) {
            // A diff from before the acknowledgement is already part of the list.
            return diff.offset == self.offset || is_before(&diff.offset, &self.offset);
        }
        let count = diff.count;
        self.offset.clone_from(&diff.offset);
        self.merge(diff);
        if self.exact_at().is_some() && self.members.len() != count {
            *self = Self::default();
            return false;
        }
        true
    }

    fn merge(&mut self, update: Update) {
        for id in &update.leave {
            self.members.remove(id);
        }
        for member in update.join {
            self.members.insert(member.id.clone(), member);
        }
        for (ids, state) in [(update.away, "away"), (update.back, "connected")] {
            for id in ids {
                self.members
                    .entry(id)
                    .and_modify(|member| member.state = state.to_owned());
            }
        }
        for Literal(change) in update.update {
            if let Some(member) = change["id"]
                .as_str()
                .and_then(|id| self.members.get_mut(id))
            {
                member.data = change["data"].clone();
                member.status = change["status"].clone();
            }
        }
    }
}

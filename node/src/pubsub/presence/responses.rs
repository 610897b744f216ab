//! Encodes the first response to a presence subscription, once for all clients that send the same
//! request between two diffs.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use roomcast_platform::metrics;
use roomcast_proto::offset::Offset;
use roomcast_state::queries::{ChangedMembers, RosterMember};
use roomcast_types::ids::SocketId;
use roomcast_types::json_object::JsonObject;
use roomcast_types::limits;

use super::diff::{Diff, diff_fields};
use crate::pubsub::members::{fit_page, page_json};
use crate::socketio::{Io, SharedArguments};

/// The most responses that are cached. After that, a request for changes gets the members instead.
const CACHED_MAX: usize = 64;

/// The first response to a subscription.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Start {
    /// The page of members after this ID.
    Members(Option<SocketId>),
    /// The changes since an offset that this node has applied.
    Since(Offset),
}

/// A room's members as of one diff.
#[derive(Debug, Clone, Copy)]
pub(super) struct Listing<'a> {
    pub(super) io: &'a Io,
    pub(super) room: &'a str,
    pub(super) members: &'a BTreeMap<SocketId, RosterMember>,
    /// The offset of that diff.
    pub(super) end: Offset,
}

/// The encoded responses for one [`Listing`].
#[derive(Debug, Default)]
pub(super) struct Responses(Vec<(Start, Arc<SharedArguments>)>);

impl Responses {
    /// Returns the arguments of the acknowledgement, as a JSON array.
    pub(super) async fn get(&mut self, listing: Listing<'_>, start: Start) -> Arc<SharedArguments> {
        if let Some(response) = self.cached(start) {
            return response;
        }
        let response = match start {
            Start::Members(after) => return self.page(listing, after),
            Start::Since(_) if self.0.len() >= CACHED_MAX => return self.page(listing, None),
            Start::Since(from) => match listing.since(from).await {
                Some(changes) => encode(changes),
                None => self.page(listing, None),
            },
        };
        self.cache(start, response)
    }

    fn page(&mut self, listing: Listing<'_>, after: Option<SocketId>) -> Arc<SharedArguments> {
        let start = Start::Members(after);
        let cached = self.cached(start);
        cached.unwrap_or_else(|| self.cache(start, encode(listing.page(after))))
    }

    fn cached(&self, start: Start) -> Option<Arc<SharedArguments>> {
        let (_, response) = self.0.iter().find(|(known, _)| *known == start)?;
        Some(Arc::clone(response))
    }

    fn cache(&mut self, start: Start, response: Arc<SharedArguments>) -> Arc<SharedArguments> {
        if self.0.len() < CACHED_MAX || start == Start::Members(None) {
            self.0.push((start, Arc::clone(&response)));
        }
        response
    }
}

fn encode(response: JsonObject) -> Arc<SharedArguments> {
    metrics::presence_encodings().increment(1);
    SharedArguments::new(format!("[{response}]"))
}

impl Listing<'_> {
    /// Returns a page of the members.
    fn page(self, after: Option<SocketId>) -> JsonObject {
        let start = after.map_or(Bound::Unbounded, Bound::Excluded);
        let rest = self.members.range((start, Bound::Unbounded));
        let (members, next) = fit_page(rest.map(|(_, it)| it), limits::MEMBERS_PAGE_MAX);
        page_json(self.end, self.members.len(), &members, next)
    }

    /// Returns the changes since an offset, unless they are unavailable or too large.
    async fn since(self, from: Offset) -> Option<JsonObject> {
        let query = ChangedMembers {
            namespace: self.io.namespace().into(),
            room: self.room.to_owned(),
            after: self.io.position_of(from)?,
        };
        let (_, changed) = self.io.query(query).await.ok()?;
        // A member that changes in the next diff is reported twice: in its old state here, and in
        // its new state there.
        let mut diff = Diff::default();
        for id in changed? {
            diff.replace(id, self.members.get(&id));
        }
        let mut object = diff_fields(self.room, from, self.end, self.members.len());
        object.insert("ok", true);
        diff.write(&mut object).then_some(object)
    }
}

//! Paginated reads of the replicated state.

use std::sync::Arc;

use roomcast_proto::api::fetch_sockets_response::Location;
use roomcast_proto::api::{
    FetchSocketsRequest, FetchSocketsResponse, HistoryRequest, HistoryResponse, MembersRequest,
    MembersResponse, RoomsRequest, RoomsResponse, history_request::From, history_response::Logged,
    rooms_response::Room,
};
use roomcast_proto::offset::Offset;
use roomcast_state::Event;
use roomcast_state::queries::{ListedSocket, RoomNames, RoomSizes};
use roomcast_types::limits;

use super::{Operations, to_refusal};
use crate::api::messages;
use crate::socketio::{HistoryFrom, HistoryQuery, Io, Refusal};

/// The approximate size of a room member in a response, excluding its identity and data.
const MEMBER_BYTES: usize = 128;

/// A page of the rooms that have members or events.
#[derive(Debug)]
pub(crate) struct RoomSizesPage {
    /// The name, the number of members and the number of events of each room.
    pub(crate) rooms: Vec<(Arc<str>, usize, usize)>,
    /// Empty on the last page.
    pub(crate) next: String,
}

impl Operations {
    /// Returns a page of the sockets that match a target.
    pub(crate) async fn fetch_sockets(
        &self,
        request: FetchSocketsRequest,
    ) -> Result<FetchSocketsResponse, Refusal> {
        let io = self.io(request.namespace)?;
        let target = messages::target(request.target)?;
        io.check_target(&target)?;
        messages::check_name("search", &request.search)?;
        let after = after_socket(&request.after)?;
        let limit = messages::limit(request.limit, limits::SOCKETS_PAGE_MAX)?;
        let query = io.publish(target).page_query(request.search, after, limit);
        let (_, (page, next)) = io.query(query).await?;
        io.take_turn(page.len()).await;
        let location = |it: &ListedSocket| Location {
            node_id: it.node.unwrap_or_default(),
            connection: it.session.generation,
        };
        Ok(FetchSocketsResponse {
            locations: page.iter().map(location).collect(),
            sockets: page.iter().map(messages::remote_socket).collect(),
            next: next.map_or_else(String::new, |id| id.to_string()),
        })
    }

    /// Returns a page of a room's members, and their total count.
    pub(crate) async fn members(
        &self,
        request: MembersRequest,
    ) -> Result<MembersResponse, Refusal> {
        let io = self.io(request.namespace)?;
        let room = messages::room(request.room)?;
        io.check_room_names([&room])?;
        let after = after_socket(&request.after)?;
        let limit = match request.limit {
            Some(0) => 0,
            limit => messages::limit(limit.unwrap_or(0), limits::MEMBERS_PAGE_MAX)?,
        };
        let query = io.members_query(room, after, limit, request.away);
        let (offset, (page, _)) = io.query(query).await?;
        io.take_turn(page.members.len()).await;
        let (mut members, mut bytes, mut next) = (Vec::new(), 0, page.next);
        let mut last = None;
        for member in &page.members {
            let identity = member.identity.as_deref().map_or(0, str::len);
            bytes += MEMBER_BYTES + identity + member.data.len();
            if bytes > limits::PAGE_BYTES_MAX && last.is_some() {
                next = last;
                break;
            }
            last = Some(member.id);
            members.push(messages::member(member));
        }
        Ok(MembersResponse {
            count: page.count as u64,
            members,
            next: next.map_or_else(String::new, |id| id.to_string()),
            offset: offset.to_string(),
        })
    }

    /// Returns a page of a namespace's rooms.
    pub(crate) async fn rooms(&self, request: RoomsRequest) -> Result<RoomsResponse, Refusal> {
        let io = self.io(request.namespace.clone())?;
        let query = rooms_query(&io, &request)?;
        let limit = query.limit - 1;
        let (_, mut rooms) = io.query(query).await?;
        io.take_turn(rooms.len() / 4).await;
        let next = end_page(&mut rooms, limit, |room| &room.0);
        let rooms = rooms.into_iter().map(|(name, count)| Room {
            name: name.to_string(),
            count: count as u64,
        });
        Ok(RoomsResponse {
            rooms: rooms.collect(),
            next,
        })
    }

    /// Like [`Self::rooms`], but with the rooms that have only events. Only HTTP offers this list.
    pub(crate) async fn room_sizes(&self, request: RoomsRequest) -> Result<RoomSizesPage, Refusal> {
        let io = self.io(request.namespace.clone())?;
        let page = rooms_query(&io, &request)?;
        let limit = page.limit - 1;
        let (_, mut rooms) = io.query(RoomSizes { page }).await?;
        io.take_turn(rooms.len() / 4).await;
        let next = end_page(&mut rooms, limit, |room| &room.0);
        Ok(RoomSizesPage { rooms, next })
    }

    /// Returns a page of a room's history.
    pub(crate) async fn history(
        &self,
        request: HistoryRequest,
    ) -> Result<HistoryResponse, Refusal> {
        if !request.event.is_empty() {
            return self.history_of_one(request).await;
        }
        let io = self.io(request.namespace)?;
        let room = messages::room(request.room)?;
        io.check_room_names([&room])?;
        let limit = messages::limit(request.limit, limits::HISTORY_PAGE_MAX)?;
        let from = match request.from {
            None => HistoryFrom::Oldest,
            Some(From::After(after)) if after.is_empty() => HistoryFrom::Oldest,
            Some(From::After(after)) => HistoryFrom::After(messages::offset("after", &after)?),
            Some(From::Last(count)) => HistoryFrom::Last(count as usize),
        };
        let before = match request.before.as_str() {
            "" => None,
            before => Some(messages::resume_offset("before", before)?),
        };
        let page = io
            .read_history(&room, HistoryQuery::new(from, before, limit)?)
            .await;
        let page =
            page.map_err(|error| to_refusal(&io, error, "the history page cannot be read"))?;
        Ok(HistoryResponse {
            events: page.entries.into_iter().map(logged).collect(),
            complete: page.complete,
            more: page.more,
            offset: page.offset.to_string(),
        })
    }

    /// Serves a history request that names one event, which is how gRPC reads it.
    async fn history_of_one(&self, request: HistoryRequest) -> Result<HistoryResponse, Refusal> {
        let has_start = request.from.is_some() || !request.before.is_empty();
        if has_start || !request.room.is_empty() || request.limit != 0 {
            let message = "event cannot be used with room, after, before, last or limit";
            return Err(Refusal::invalid(message));
        }
        let event = self.event(request.namespace, &request.event).await?;
        Ok(HistoryResponse {
            offset: event.offset.clone(),
            events: vec![event],
            complete: true,
            more: false,
        })
    }

    /// Returns one event. Fails with `not_found` if it is deleted or not retained.
    pub(crate) async fn event(&self, namespace: String, offset: &str) -> Result<Logged, Refusal> {
        let io = self.io(namespace)?;
        let offset = messages::event_offset("offset", offset)?;
        let event = io.read_event(offset).await;
        let event = event.map_err(|error| to_refusal(&io, error, "the event cannot be read"))?;
        event.map(logged).ok_or_else(messages::no_such_event)
    }
}

/// The query reads one room more than the page has, which shows whether another page follows.
fn rooms_query(io: &Io, request: &RoomsRequest) -> Result<RoomNames, Refusal> {
    messages::check_name("search", &request.search)?;
    messages::check_name("after", &request.after)?;
    Ok(RoomNames {
        namespace: io.namespace().into(),
        search: request.search.clone(),
        after: Some(request.after.clone()).filter(|after| !after.is_empty()),
        limit: messages::limit(request.limit, limits::SOCKETS_PAGE_MAX)? + 1,
    })
}

/// Cuts the rooms to `limit`, and returns the page's `next`.
fn end_page<T>(rooms: &mut Vec<T>, limit: usize, name: impl Fn(&T) -> &Arc<str>) -> String {
    let has_more = rooms.len() > limit;
    rooms.truncate(limit);
    let last = rooms.last().filter(|_| has_more);
    last.map_or_else(String::new, |room| name(room).to_string())
}

fn logged((offset, event): (Offset, Event)) -> Logged {
    let names = |names: &[Arc<str>]| names.iter().map(ToString::to_string).collect();
    Logged {
        offset: offset.to_string(),
        rooms: names(&event.rooms),
        except: names(&event.except),
        origin: event.source.origin().to_owned(),
        sender: event.source.sender(),
        event: Some(messages::event_of(&event.event, event.attachments)),
        at: event.wall_ms,
    }
}

fn after_socket(after: &str) -> Result<Option<roomcast_types::ids::SocketId>, Refusal> {
    match after {
        "" => Ok(None),
        after => messages::socket_id("after", after).map(Some),
    }
}

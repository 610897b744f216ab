//! The `members` event, which lists a room's members.

use roomcast_proto::offset::Offset;
use roomcast_proto::socketio::plain;
use roomcast_state::queries::RosterMember;
use roomcast_types::ids::SocketId;
use roomcast_types::json_object::JsonObject;
use roomcast_types::limits;
use serde::Deserialize;
use serde_json::value::RawValue;

use super::reply::Refusal;
use super::request::{self, room_name};
use crate::socketio::{Ack, Event, OperationError, Socket};
use crate::spelling;

/// The approximate size of a member in a response, without its identity, data and status.
const MEMBER_BYTES: usize = 128;

#[derive(Deserialize, Default)]
#[serde(deny_unknown_fields)]
struct Options {
    #[serde(default, deserialize_with = "spelling::switch")]
    away: bool,
    #[serde(default, deserialize_with = "spelling::optional")]
    after: Option<String>,
    #[serde(default, deserialize_with = "spelling::count")]
    limit: Option<u32>,
}

/// Answers a `members` request. A read can wait, so `authorize` is called before each one.
pub(crate) async fn respond(
    socket: &Socket,
    event: &Event,
    ack: Option<Ack>,
    authorize: impl Fn(&str) -> Result<(), Refusal>,
) {
    let Some(ack) = ack else { return };
    let read_page = || async {
        let room = room_name(event)?;
        authorize(&room)?;
        Ok((read(socket, room, event).await?, Vec::new()))
    };
    ack.send_page(read_page).await;
}

async fn read(socket: &Socket, room: String, event: &Event) -> Result<String, Refusal> {
    let options: Options = request::options(event)?;
    let after = match &options.after {
        None => None,
        Some(text) => Some(
            SocketId::parse(text)
                .ok_or_else(|| Refusal::invalid("after is not a valid socket ID"))?,
        ),
    };
    let limit = options
        .limit
        .map_or(limits::MEMBERS_PAGE_MAX, |it| it as usize);
    if limit > limits::MEMBERS_PAGE_MAX {
        let message = format!("limit must be at most {}", limits::MEMBERS_PAGE_MAX);
        return Err(Refusal::invalid(message));
    }
    let io = socket.io();
    let query = io.members_query(room, after, limit, options.away);
    let _permit = socket.history_permit().await;
    let (offset, (page, statuses)) = io.query(query).await?;
    if !io.is_available() {
        return Err(OperationError::Unavailable.into());
    }
    let members = page.members.into_iter().zip(statuses);
    let members = Vec::from_iter(members.map(|(member, status)| RosterMember { member, status }));
    let bytes: usize = members.iter().map(member_bytes).sum();
    io.take_turn_later(bytes / limits::PAGE_UNIT_BYTES, None);
    let (members, cut) = fit_page(members.iter(), limit);
    let next = cut.or(page.next);
    Ok(format!(
        "[{}]",
        page_json(offset, page.count, &members, next)
    ))
}

/// Formats a response with a page of members.
pub(super) fn page_json(
    offset: Offset,
    count: usize,
    members: &[JsonObject],
    next: Option<SocketId>,
) -> JsonObject {
    JsonObject::default()
        .with("ok", true)
        .with("offset", offset.to_string())
        .with("count", count)
        .with("members", members)
        .with("next", next.map(|id| id.to_string()))
}

/// Returns the members that fit one response. If some are left over, also returns the ID of the
/// last one included.
pub(super) fn fit_page<'a>(
    all: impl Iterator<Item = &'a RosterMember>,
    limit: usize,
) -> (Vec<JsonObject>, Option<SocketId>) {
    let mut members = Vec::new();
    let (mut bytes, mut last) = (0, None);
    for member in all {
        bytes += member_bytes(member);
        if members.len() == limit || bytes > limits::PAGE_BYTES_MAX && last.is_some() {
            return (members, last);
        }
        last = Some(member.id);
        members.push(member_json(member));
    }
    (members, None)
}

/// Returns the approximate size of a member in a response.
pub(super) fn member_bytes(member: &RosterMember) -> usize {
    let status = member.status.as_deref().map_or(0, <[u8]>::len);
    MEMBER_BYTES + status + member.identity.as_deref().map_or(0, str::len) + member.data.len()
}

/// Formats a member for a list.
pub(super) fn member_json(member: &RosterMember) -> JsonObject {
    let mut object = JsonObject::default();
    object.insert("id", member.id.to_string());
    let state = if member.connected {
        "connected"
    } else {
        "away"
    };
    object.insert("state", state);
    object.insert("since", member.since_ms);
    object.insert("identity", member.identity.as_deref());
    object.insert("data", data_json(member));
    if member.status.is_some() {
        insert_status(&mut object, member);
    }
    object
}

/// Returns a member's data, if it has any.
pub(super) fn data_json(member: &RosterMember) -> Option<Box<RawValue>> {
    plain::compact(&member.data)
}

/// Adds a member's status, which may be `null`, and its time if that is known.
pub(super) fn insert_status(object: &mut JsonObject, member: &RosterMember) {
    let status = member.status.as_ref();
    object.insert("status", status.and_then(|status| plain::compact(status)));
    if let Some(status) = status.filter(|status| status.at_ms != 0) {
        object.insert("status_at", status.at_ms);
    }
}

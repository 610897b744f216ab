//! Authorizes single requests, by the policy's grants and by the session's room tokens.
//!
//! `grants` is `None` where no policy applies, which allows everything.

use bytes::Bytes;

use super::reply::{Code, Refusal};
use super::request::Publish;
use crate::auth::policy::{EventFacts, Grants, Rights, Room, Violation, check_event_name};
use crate::socketio::{EventClass, Socket};

/// Checks that a client may read a room's members, presence or history. This is never allowed for a
/// session's private room.
pub(super) fn check_read(
    grants: Option<&Grants>,
    socket: &Socket,
    room: &str,
    right: Rights,
) -> Result<(), Refusal> {
    let Some(grants) = grants else { return Ok(()) };
    let has_right =
        grants.rights(room).contains(right) || token_allows(grants, socket, room, right);
    match has_right && !socket.is_private_room(room) {
        true => Ok(()),
        false => Err(forbidden(right, room)),
    }
}

/// Checks that a client may join a room without presenting a room token. A stored grant does not
/// count: a pending leave removes it, and the membership would then outlast its revocation.
pub(super) fn check_join(grants: Option<&Grants>, room: &str) -> Result<(), Refusal> {
    match grants.is_none_or(|grants| grants.rights(room).may_be_in()) {
        true => Ok(()),
        false => Err(forbidden(Rights::JOIN, room)),
    }
}

/// Checks that a client may leave a room. It may not leave a room that it joins automatically.
pub(super) fn check_leave(grants: Option<&Grants>, room: &str) -> Result<(), Refusal> {
    match grants.is_some_and(|grants| grants.rights(room).contains(Rights::JOINED)) {
        true => Err(Refusal::forbidden(format!(
            "this client cannot leave {room:?}: the policy keeps it in that room"
        ))),
        false => Ok(()),
    }
}

/// Checks that a client may publish this event to all of its target rooms.
pub(super) fn check_publish(
    grants: Option<&Grants>,
    socket: &Socket,
    publish: &Publish,
) -> Result<(), Refusal> {
    check_event_name(&publish.name, grants.is_some()).map_err(Refusal::forbidden)?;
    let Some(grants) = grants else { return Ok(()) };
    let bytes = publish.event.len() + publish.attachments.iter().map(Bytes::len).sum::<usize>();
    let except = &publish.target.except;
    let event = EventFacts {
        name: &publish.name,
        // The excluded names are stored too.
        bytes: bytes + except.iter().map(String::len).sum::<usize>(),
        excludes_others: except.iter().any(|room| room != socket.id()),
        is_volatile: publish.class != EventClass::Logged,
    };
    for name in publish.target.rooms.names() {
        let room = match socket.is_private_room(name) {
            true => Room::Private,
            false => Room::Named(name),
        };
        let checked = grants.check_publish(room, event).or_else(|violation| {
            let granted = socket.room_token_grant(name).filter(|_| !grants.is_void);
            let (rights, limits) = granted.unwrap_or_default();
            let by_token = grants.check_token_publish(room, rights, &limits, event);
            by_token.map_err(|other| other.max(violation))
        });
        if let Err(violation) = checked {
            let message = format!("in the room {name:?}, {violation}");
            return Err(match (violation, room) {
                (Violation::Room, Room::Private) => {
                    Refusal::forbidden("no permission for private messages")
                }
                (Violation::Room, _) => forbidden(Rights::PUBLISH, name),
                (Violation::Size(_), _) => Refusal::new(Code::TooLarge, message),
                _ => Refusal::forbidden(message),
            });
        }
    }
    Ok(())
}

/// Requests can still be queued when the policy closes a connection.
fn token_allows(grants: &Grants, socket: &Socket, room: &str, right: Rights) -> bool {
    !grants.is_void && socket.room_token_rights(room).contains(right)
}

pub(super) fn forbidden(right: Rights, room: &str) -> Refusal {
    Refusal::forbidden(format!("no permission: {right} {room:?}"))
}

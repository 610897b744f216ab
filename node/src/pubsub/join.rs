//! The `join` and `leave` events.

use std::sync::Arc;

use roomcast_proto::command::ReplayRequest;
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;
use tokio::sync::oneshot;

use super::authorizer::{Authorizer, UndecidedRooms};
use super::reply::{Code, Refusal, error_ack, ok_offset, ok_with, reject};
use super::room_limit::PendingRooms;
use super::{Pubsub, checks, request};
use crate::auth::policy::{Grants, Rights};
use crate::socketio::rooms::boundary;
use crate::socketio::{
    Ack, AckTiming, Completed, Event, GrantedRooms, Joined, NamedRooms, Operation, OperationError,
    RoomGranter, Socket, WorkGuard, replay_request,
};
use crate::spelling;

#[derive(Deserialize, Default)]
#[serde(default, deny_unknown_fields)]
struct JoinOptions {
    /// Any JSON is accepted without a policy. It stays text, because its tree could be huge.
    #[serde(deserialize_with = "spelling::optional")]
    token: Option<Box<RawValue>>,
    /// `null` is read as an empty text, so that the acknowledgement still has `complete`.
    #[serde(deserialize_with = "null_as_empty")]
    after: Option<String>,
    #[serde(deserialize_with = "spelling::count")]
    last: Option<u32>,
}

/// A join that the client may make.
struct Authorized {
    operation: Operation,
    options: JoinOptions,
    /// The rooms that the client may not join, but is in because the server has assigned them. The
    /// operation omits them, so that it cannot turn them into memberships of the client's own.
    assigned: Vec<String>,
}

/// What the acknowledgement of an operation depends on, besides its result.
#[derive(Default)]
pub(super) struct AckContext {
    starts_at_boundary: bool,
    /// See [`Authorized::assigned`].
    assigned: Vec<String>,
    pending: PendingRooms,
    work: Option<WorkGuard>,
}

impl JoinOptions {
    fn replay(&self) -> Result<Option<ReplayRequest>, Refusal> {
        let mut request = replay_request(self.after.as_deref())?;
        match self.last {
            Some(0) => return Err(Refusal::invalid("last must be a positive integer")),
            Some(last) => request.get_or_insert_default().last = last,
            None => {}
        }
        Ok(request)
    }

    /// Whether the replay starts between two events, and not after one that the client has named.
    fn starts_at_boundary(&self) -> bool {
        let after = self.after.as_deref().and_then(|text| text.parse().ok());
        after.is_none_or(|after| boundary::preceding(after).is_some())
    }
}

#[derive(Deserialize, Default)]
#[serde(deny_unknown_fields)]
struct LeaveOptions {}

fn null_as_empty<'de, D: Deserializer<'de>>(from: D) -> Result<Option<String>, D::Error> {
    Ok(Some(Option::deserialize(from)?.unwrap_or_default()))
}

/// Whether an event is a `join` that reads earlier events.
pub(crate) fn requests_replay(event: &Event) -> bool {
    let replays = |options: JoinOptions| options.after.is_some() || options.last.is_some();
    event.name == "join" && request::options(event).is_ok_and(replays)
}

/// Closes the connection if a backend has failed a join with a starting point temporarily, and
/// returns whether it did. The client repeats such a join at every connect.
pub(crate) fn retries_by_reconnect(socket: &Socket, event: &Event, refusal: &Refusal) -> bool {
    let is_temporary = matches!(
        refusal.code,
        Code::Unavailable | Code::Overloaded | Code::UnknownOutcome | Code::Timeout
    );
    // Without metadata, `after` may be an option of the application's own `join`.
    let retries = is_temporary && socket.local.meta.is_some() && requests_replay(event);
    if retries {
        refusal.count();
        socket.close_for_retry();
    }
    retries
}

impl RoomGranter for Pubsub {
    /// Returns the rooms that a plain `join` would get without waiting.
    fn grant(&self, mut rooms: NamedRooms<'_>) -> Option<GrantedRooms> {
        let mut names = std::mem::take(&mut rooms.names);
        let authorizer = self.authorizer.as_ref();
        let grants = authorizer.and_then(|it| it.grants_at_connect(rooms.namespace, rooms.claims));
        names.retain(|room| checks::check_join(grants.as_ref(), room).is_ok());
        let count = || rooms.room_count();
        let pending = self
            .floods
            .admit_at_once(rooms.namespace, names.len(), count)?;
        Some(GrantedRooms {
            names,
            _pending: pending.map(Arc::new),
        })
    }
}

impl Pubsub {
    /// Authorizes a join, and then charges its rooms.
    async fn admit_join(
        &self,
        socket: &Socket,
        event: &Event,
    ) -> Result<(Authorized, PendingRooms), Refusal> {
        let (rooms, grants) = (request::room_list(event)?, self.grants(socket));
        let join = authorize(grants.as_deref(), socket, &rooms, event).await?;
        if let Some(pending) = self.floods.admit_rooms_at_once(socket, &rooms) {
            return Ok((join, pending));
        }
        let pending = Box::pin(self.floods.admit_rooms(socket, &rooms)).await?;
        let grants = self.grants(socket);
        let join = authorize(grants.as_deref(), socket, &rooms, event).await?;
        Ok((join, pending))
    }

    pub(super) async fn join(&self, socket: &Socket, event: &Event, ack: Option<Ack>) {
        let work = self.begin_request(socket);
        let (join, pending) = match self.admit_join(socket, event).await {
            Ok(authorized) => authorized,
            Err(refusal) => return reject(socket, ack, refusal),
        };
        let has_token = join.options.token.is_some();
        let context = AckContext {
            starts_at_boundary: join.options.starts_at_boundary(),
            assigned: join.assigned,
            pending,
            work,
        };
        let completed = in_order(join.operation, socket, ack, context);
        if let Some(authorizer) = &self.authorizer
            && has_token
            && self.grants(socket).is_some()
        {
            // The client's next request may need the grant.
            completed.await.ok();
            authorizer.sync_rooms(socket);
        }
    }

    pub(super) fn leave(&self, socket: &Socket, event: &Event, ack: Option<Ack>) {
        let context = AckContext {
            work: self.begin_request(socket),
            ..AckContext::default()
        };
        let room = request::room_name(event).and_then(|room| {
            request::options::<LeaveOptions>(event)?;
            request::check_not_private(socket, &room)?;
            checks::check_leave(self.grants(socket).as_deref(), &room).map(|()| room)
        });
        match room {
            Ok(room) => drop(in_order(socket.leave_silently(room), socket, ack, context)),
            Err(refusal) => reject(socket, ack, refusal),
        }
    }
}

async fn authorize(
    grants: Option<&Grants>,
    socket: &Socket,
    rooms: &[String],
    event: &Event,
) -> Result<Authorized, Refusal> {
    rooms
        .iter()
        .try_for_each(|room| request::check_not_private(socket, room))?;
    request::check_lengths(socket, rooms)?;
    let options: JoinOptions = request::options(event)?;
    let (replay, token) = (options.replay()?, grants.and(options.token.as_deref()));
    let mut assigned = Vec::new();
    let (operation, rights) = match token {
        Some(token) => Box::pin(with_room_token(socket, rooms, token)).await?,
        None => {
            let mut permitted = Vec::with_capacity(rooms.len());
            for room in rooms {
                match checks::check_join(grants, room) {
                    Ok(()) => permitted.push(room.clone()),
                    Err(_) if replay.is_none() && is_assigned(socket, room) => {
                        assigned.push(room.clone());
                    }
                    Err(forbidden) => return Err(forbidden),
                }
            }
            (socket.join_by_right(permitted), Rights::default())
        }
    };
    if replay.is_some() && !rights.contains(Rights::HISTORY) {
        for room in rooms {
            checks::check_read(grants, socket, room, Rights::HISTORY)?;
        }
    }
    Ok(Authorized {
        operation: operation.replaying(replay),
        options,
        assigned,
    })
}

fn is_assigned(socket: &Socket, room: &str) -> bool {
    socket.with_session(|session| session.is_assigned_to(room)) == Some(true)
}

async fn with_room_token(
    socket: &Socket,
    rooms: &[String],
    token: &RawValue,
) -> Result<(Operation, Rights), Refusal> {
    match (rooms, String::deserialize(token)) {
        _ if !Authorizer::is_tracked(socket) => Err(Refusal::forbidden(
            "room tokens cannot be used in a namespace that a backend serves",
        )),
        ([room], Ok(token)) => socket.join_with_token(room.clone(), &token).await,
        ([_], _) => Err(Refusal::invalid("the room token is not a string")),
        _ => Err(Refusal::invalid(
            "a join with a room token must name exactly one room",
        )),
    }
}

/// Acknowledges at the operation's position in the log. The client gets no event of a room before
/// the acknowledgement of its join, and misses none after it.
///
/// The returned channel closes when the operation has completed.
pub(super) fn in_order(
    operation: Operation,
    socket: &Socket,
    ack: Option<Ack>,
    context: AckContext,
) -> oneshot::Receiver<()> {
    let (completing, completed) = oneshot::channel();
    let socket = socket.downgrade();
    let request = context.work.map(|work| (work, socket.clone()));
    let observe = move |result| {
        if let Some((_work, socket)) = request
            && matches!(result, Err(OperationError::UnknownOutcome))
            && let Some(socket) = socket.upgrade()
        {
            socket.extensions().insert(UndecidedRooms);
        }
    };
    operation.observe_and_ack(observe, ack, AckTiming::InOrder, move |result| {
        drop((context.pending, completing));
        match result {
            Ok(done) if !context.assigned.is_empty() => {
                assigned_ack(socket.upgrade(), &context.assigned, &done)
            }
            Ok(done) => {
                let Some(Joined {
                    offset, complete, ..
                }) = done.joined
                else {
                    return ok_offset(&done.offset, false);
                };
                let has_replay = done.offset != offset;
                let offset = match has_replay && context.starts_at_boundary {
                    true => boundary::after(offset),
                    false => offset.into(),
                };
                format!(r#"[{{"ok":true,"offset":"{offset}","complete":{complete}}}]"#)
            }
            Err(refusal) => {
                let socket = socket.upgrade().filter(|_| refusal.code == Code::Invalid);
                error_ack(&socket.as_ref().map(room_limit).unwrap_or(refusal))
            }
        }
    });
    completed
}

/// Checks the assigned rooms again, because a leave may have been pending during the first check.
fn assigned_ack(socket: Option<Socket>, rooms: &[String], done: &Completed) -> String {
    let is_left = |room: &&String| socket.as_ref().is_none_or(|it| !is_assigned(it, room));
    match rooms.iter().find(is_left) {
        Some(room) => error_ack(&checks::forbidden(Rights::JOIN, room)),
        None => ok_with(&done.offset, false, r#","assigned":true"#),
    }
}

/// Explains why apply rejected a join. All other limits were checked before.
fn room_limit(socket: &Socket) -> Refusal {
    let max = socket
        .group
        .with_settings(|settings| settings.rooms_per_socket_max);
    // The list includes the private room, which does not count.
    let count = socket.rooms().len().saturating_sub(1);
    Refusal::invalid(format!(
        "this socket is already in {count} rooms (rooms_per_socket_max is {max})"
    ))
}

//! Enforces the policy file on the sockets of the built-in handler.
//!
//! [`Authorizer`] decides about connects, and updates the rooms of connected sockets when the file
//! or a token changes. The `check` functions authorize single events.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use roomcast_base::files::Watched;
use roomcast_core::ids::SocketId;
use roomcast_core::limits;
use roomcast_proto::socketio::args;
use serde_json::json;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::reply::Refusal;
use crate::auth::jwt::Claims;
use crate::auth::policy::{Grants, Permissions, Right};
use crate::socketio::{Admission, Decision, Rejection, RoomSet, Socket, Target, WeakSocket};

/// The event that tells a client which rooms it was removed from.
const LEFT: &str = "left";
/// The event that carries presence diffs.
const PRESENCE: &str = "presence";
/// The number of tracked sockets below which dead ones are not pruned.
const PRUNE_MIN: usize = 1024;
/// The interval for polling whether a socket's operations have completed.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// One connection of a socket. See [`Socket::connection_id`].
pub(super) type ConnectionId = (SocketId, u64);

/// The policy file, and the sockets of this node that it applies to. Clones share their state.
#[derive(Debug, Clone)]
pub(crate) struct Authorizer {
    file: Watched<Permissions>,
    /// Whether namespaces that the file does not list are open to all clients, as in development
    /// mode.
    allows_unlisted: bool,
    tracked: Arc<Mutex<TrackedSockets>>,
}

/// The sockets of this node that the policy applies to.
#[derive(Debug, Default)]
struct TrackedSockets {
    sockets: BTreeMap<ConnectionId, WeakSocket>,
    /// The size at which dead sockets are next pruned. A socket that is taken over by another
    /// connection is not reported.
    prune_at: usize,
}

impl TrackedSockets {
    fn add(&mut self, socket: &Socket) {
        if self.sockets.len() >= self.prune_at.max(PRUNE_MIN) {
            self.sockets.retain(|_, socket| socket.upgrade().is_some());
            self.prune_at = 2 * self.sockets.len();
        }
        self.sockets
            .insert(socket.connection_id(), socket.downgrade());
    }
}

/// A socket's cached grants. They are valid until the policy file or the token changes.
#[derive(Clone)]
struct CachedGrants {
    permissions: Arc<Permissions>,
    claims: Option<Arc<Claims>>,
    grants: Arc<Grants>,
}

impl Authorizer {
    pub(crate) fn new(file: Watched<Permissions>, allows_unlisted: bool) -> Self {
        Self {
            file,
            allows_unlisted,
            tracked: Arc::default(),
        }
    }

    /// Reloads the file until `stop` is cancelled. Rights that a change removes are withdrawn from
    /// connected clients immediately.
    pub(crate) async fn watch(self, stop: CancellationToken) {
        let changed = |_: &Arc<Permissions>| {
            let tracked: Vec<WeakSocket> = self.tracked.lock().sockets.values().cloned().collect();
            for socket in tracked.iter().filter_map(WeakSocket::upgrade) {
                match self.lists(socket.namespace()) {
                    true => self.sync_rooms(&socket),
                    // The client reconnects and is then rejected with the reason.
                    false => socket.close_for_retry(),
                }
            }
        };
        self.file.watch(stop, changed).await;
    }

    /// Returns the current policy.
    pub(crate) fn permissions(&self) -> Arc<Permissions> {
        self.file.get()
    }

    /// Whether the policy lists a namespace.
    pub(crate) fn lists(&self, namespace: &str) -> bool {
        self.file.get().lists(namespace)
    }

    /// Whether the policy admits clients without a token to a namespace.
    pub(crate) fn takes_guests(&self, namespace: &str) -> bool {
        self.file.get().takes_guests(namespace)
    }

    /// Starts to enforce the policy on a socket.
    pub(super) fn track(&self, socket: &Socket) {
        if self.allows_unlisted && !self.file.get().lists(socket.namespace()) {
            return;
        }
        self.tracked.lock().add(socket);
        notify_left(socket, socket.lost_rooms());
        // A recovered session keeps its old rooms, but its new token may grant more.
        self.sync_rooms(socket);
    }

    pub(super) fn untrack(&self, socket: &Socket) {
        self.tracked.lock().sockets.remove(&socket.connection_id());
    }

    /// Decides whether a client may connect. Returns `None` if the policy does not apply to the
    /// namespace.
    pub(super) fn decide(
        &self,
        namespace: &str,
        claims: Option<&Claims>,
    ) -> Result<Option<Decision>, Rejection> {
        let permissions = self.file.get();
        if self.allows_unlisted && !permissions.lists(namespace) {
            return Ok(None);
        }
        let grants = permissions.grants(namespace, claims).map_err(|too_many| {
            Rejection::new(too_many.to_string()).with_data(json!({ "code": "token_invalid" }))
        })?;
        let Some(grants) = grants else {
            let message = match permissions.lists(namespace) {
                true => "this namespace does not allow guests: a token is needed",
                false => {
                    "the policy file does not list this namespace, so no client may connect to it"
                }
            };
            return Err(Rejection::new(message).with_data(json!({ "code": "forbidden" })));
        };
        let (names, beginnings) = grants.may_be_in();
        Ok(Some(Decision {
            admission: Admission::default(),
            rooms: grants.joined().map(str::to_owned).collect(),
            may_stay: Some(RoomSet { names, beginnings }),
            ..Decision::default()
        }))
    }

    /// Returns what a socket may do. `None` allows everything, because the application's own code
    /// admitted the socket.
    pub(super) fn grants(&self, socket: &Socket) -> Option<Arc<Grants>> {
        let permissions = self.file.get();
        let cached: Option<CachedGrants> = socket.extensions().get();
        let is_tracked = || {
            self.tracked
                .lock()
                .sockets
                .contains_key(&socket.connection_id())
        };
        let is_covered = cached.is_some() || is_tracked();
        if !is_covered && !permissions.lists(socket.namespace()) {
            return None;
        }
        let claims = socket.claims();
        let is_same = |cached: &CachedGrants| {
            let same_claims = match (&cached.claims, &claims) {
                (Some(cached), Some(claims)) => Arc::ptr_eq(cached, claims),
                (cached, claims) => cached.is_none() && claims.is_none(),
            };
            same_claims && Arc::ptr_eq(&cached.permissions, &permissions)
        };
        if let Some(cached) = cached.filter(is_same) {
            return Some(cached.grants);
        }
        let grants = permissions.grants(socket.namespace(), claims.as_deref());
        // A socket that the file no longer covers has no rights.
        let grants = Arc::new(grants.ok().flatten().unwrap_or_default());
        let granted = CachedGrants {
            permissions,
            claims,
            grants: Arc::clone(&grants),
        };
        socket.extensions().insert(granted);
        Some(grants)
    }

    /// Makes the socket leave the rooms that it may no longer be in, and join its automatic rooms.
    ///
    /// A pending join was authorized under the old rights, so the check is repeated after pending
    /// operations have completed.
    pub(super) fn sync_rooms(&self, socket: &Socket) {
        let operations_completed = socket.operations_completed();
        self.sync_rooms_once(socket);
        if !operations_completed {
            let (authorizer, socket) = (self.clone(), socket.clone());
            tokio::spawn(async move {
                let completed = async {
                    while !socket.operations_completed() {
                        sleep(POLL_INTERVAL).await;
                    }
                };
                // An operation that is pending for longer has failed.
                let _late = timeout(limits::OPERATION_DEADLINE, completed).await;
                authorizer.sync_rooms_once(&socket);
            });
        }
    }

    /// Updates the socket's rooms once. If leaving fails, the connection is closed and session
    /// recovery removes the rooms.
    fn sync_rooms_once(&self, socket: &Socket) {
        let Some(grants) = self.grants(socket) else {
            return;
        };
        let is_gone =
            |room: &String| !socket.is_socket_room(room) && !grants.rights(room).may_be_in();
        let mut gone = socket.rooms_by_right();
        gone.retain(is_gone);
        if !gone.is_empty() {
            let (left, socket) = (socket.leave(gone.clone()).start(), socket.clone());
            tokio::spawn(async move {
                match left.await {
                    Ok(_) => notify_left(&socket, gone),
                    Err(_) => socket.close_for_retry(),
                }
            });
        }
        let rooms = socket.rooms();
        let is_new = |room: &&str| !rooms.iter().any(|joined| joined == room);
        let new: Vec<String> = grants.joined().filter(is_new).map(str::to_owned).collect();
        if !new.is_empty() {
            socket.join_by_right(new).forget();
        }
    }

    /// Whether a client may read a room's members, presence or history. Private rooms can never be
    /// read.
    pub(super) fn may_read(&self, socket: &Socket, room: &str, right: Right) -> bool {
        check_read(self.grants(socket).as_deref(), socket, room, right).is_ok()
    }
}

/// Tells a client which rooms it was removed from. Otherwise it would miss events without knowing.
fn notify_left(socket: &Socket, rooms: Vec<String>) {
    if !rooms.is_empty() {
        socket.emit(LEFT, (rooms,)).forget();
    }
}

/// Checks that a client may publish an event with this name. Other clients trust that `left` and
/// `presence` come from the server.
pub(super) fn check_name(grants: Option<&Grants>, event: &Bytes) -> Result<(), Refusal> {
    let name = args::event_name(event).unwrap_or_default();
    match grants.is_some() && [LEFT, PRESENCE].contains(&name.as_str()) {
        true => Err(Refusal::forbidden(format!(
            "the event name {name:?} is reserved for the server"
        ))),
        false => Ok(()),
    }
}

/// Checks that a client has a right in a room. Without grants, everything is allowed.
pub(super) fn check(grants: Option<&Grants>, room: &str, right: Right) -> Result<(), Refusal> {
    let Some(grants) = grants else { return Ok(()) };
    match grants.allows(room, right) {
        true => Ok(()),
        false => Err(forbidden(right, room)),
    }
}

/// Checks that a client may read a room's members, presence or history. This is never allowed for a
/// session's private room.
pub(super) fn check_read(
    grants: Option<&Grants>,
    socket: &Socket,
    room: &str,
    right: Right,
) -> Result<(), Refusal> {
    match grants.is_some() && socket.is_private_room(room) {
        true => Err(forbidden(right, room)),
        false => check(grants, room, right),
    }
}

/// Checks that a client may leave a room. It may not leave a room that it joins automatically.
pub(super) fn check_leave(grants: Option<&Grants>, room: &str) -> Result<(), Refusal> {
    match grants.is_some_and(|grants| grants.allows(room, Right::Joined)) {
        true => Err(Refusal::forbidden(format!(
            "this client cannot leave {room:?}: the policy keeps it in that room"
        ))),
        false => Ok(()),
    }
}

/// Checks that a client may publish to all rooms of a target.
pub(super) fn check_target(
    grants: Option<&Grants>,
    socket: &Socket,
    target: &Target,
) -> Result<(), Refusal> {
    let Some(granted) = grants else { return Ok(()) };
    for room in &target.rooms {
        match socket.is_socket_room(room) {
            true if granted.reaches_sockets() => {}
            true => return Err(Refusal::forbidden("no permission for private messages")),
            false => check(grants, room, Right::Publish)?,
        }
    }
    Ok(())
}

fn forbidden(right: Right, room: &str) -> Refusal {
    Refusal::forbidden(format!("no permission: {} {room:?}", right.word()))
}

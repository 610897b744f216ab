//! What each client may do, where a permission file says so: see `config::Permissions`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use roomcast_proto::socketio::args;
use serde_json::json;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::answer::Refusal;
use crate::auth::jwt::Claims;
use crate::config::{Grants, Permissions, Right, Rights};
use crate::socketio::{Admission, Decision, Rejection, RoomSet, Socket, Target, WeakSocket};
use roomcast_base::files::Watched;
use roomcast_core::ids::SocketId;
use roomcast_core::limits;

/// The event that tells a client of rooms that it is not in any more.
const LEFT: &str = "left";
/// The event that tells who comes and goes.
const PRESENCE: &str = "presence";
/// So few sockets are never looked through.
const SERVED_MIN: usize = 1024;
/// How often it is looked whether a socket's operations have ended.
const SETTLE_STEP: Duration = Duration::from_millis(50);

/// A socket's connection: see [`Socket::life`].
type Life = (SocketId, u64);

/// The rules of this node, and the sockets that they are for. Clones are one.
#[derive(Debug, Clone)]
pub(crate) struct Permits {
    file: Watched<Permissions>,
    /// Development mode: a namespace that the file does not list is open to everybody.
    opens_others: bool,
    served: Arc<Mutex<Served>>,
}

/// The sockets of this node that the rules are for.
#[derive(Debug, Default)]
struct Served {
    sockets: BTreeMap<Life, WeakSocket>,
    /// How many there are before those that have gone are forgotten: whoever took a socket over
    /// does not tell.
    looked_through_at: usize,
}

impl Served {
    fn add(&mut self, socket: &Socket) {
        if self.sockets.len() >= self.looked_through_at.max(SERVED_MIN) {
            self.sockets.retain(|_, socket| socket.upgrade().is_some());
            self.looked_through_at = 2 * self.sockets.len();
        }
        self.sockets.insert(socket.life(), socket.downgrade());
    }
}

/// What a socket may do, for as long as neither the file nor its token changes.
#[derive(Clone)]
struct Granted {
    permissions: Arc<Permissions>,
    claims: Option<Arc<Claims>>,
    grants: Arc<Grants>,
}

impl Permits {
    pub(crate) fn new(file: Watched<Permissions>, opens_others: bool) -> Self {
        Self {
            file,
            opens_others,
            served: Arc::default(),
        }
    }

    /// Looks after the file until told to stop. What a change takes from clients is gone at once.
    pub(crate) async fn watch(self, stop: CancellationToken) {
        let changed = |_: &Arc<Permissions>| {
            let served: Vec<WeakSocket> = self.served.lock().sockets.values().cloned().collect();
            for socket in served.iter().filter_map(WeakSocket::upgrade) {
                match self.lists(socket.namespace()) {
                    true => self.settle(&socket),
                    // It comes again, and is told that nobody is let in any more.
                    false => socket.close_for_now(),
                }
            }
        };
        self.file.watch(stop, changed).await;
    }

    /// What the file says now.
    pub(crate) fn permissions(&self) -> Arc<Permissions> {
        self.file.get()
    }

    /// Whether the file has a namespace.
    pub(crate) fn lists(&self, namespace: &str) -> bool {
        self.file.get().lists(namespace)
    }

    /// Whether it lets clients in there that have no token.
    pub(crate) fn takes_guests(&self, namespace: &str) -> bool {
        self.file.get().takes_guests(namespace)
    }

    /// A socket is served by these rules from here on.
    pub(super) fn arrived(&self, socket: &Socket) {
        if self.opens_others && !self.file.get().lists(socket.namespace()) {
            return;
        }
        self.served.lock().add(socket);
        tell_left(socket, socket.lost_rooms());
        // A resume keeps its rooms: a token that gives more has to be carried out.
        self.settle(socket);
    }

    pub(super) fn left(&self, socket: &Socket) {
        self.served.lock().sockets.remove(&socket.life());
    }

    /// Decides about a client; `None` when the file does not say anything about its namespace.
    pub(super) fn decide(
        &self,
        namespace: &str,
        claims: Option<&Claims>,
    ) -> Result<Option<Decision>, Rejection> {
        let permissions = self.file.get();
        if self.opens_others && !permissions.lists(namespace) {
            return Ok(None);
        }
        let grants = permissions.grants(namespace, claims).map_err(|too_many| {
            Rejection::new(too_many.to_string()).with_data(json!({ "code": "token_invalid" }))
        })?;
        let Some(grants) = grants else {
            let message = match permissions.lists(namespace) {
                true => "guests are not let in here: a token is needed",
                false => "nobody is let in here: the policy file does not list this namespace",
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

    /// What a socket may do; `None`: everything, for a program of the user's has let it in.
    pub(super) fn of(&self, socket: &Socket) -> Option<Arc<Grants>> {
        let permissions = self.file.get();
        let known: Option<Granted> = socket.extensions().get();
        let is_served = || self.served.lock().sockets.contains_key(&socket.life());
        let is_known = known.is_some() || is_served();
        if !is_known && !permissions.lists(socket.namespace()) {
            return None;
        }
        let claims = socket.claims();
        let is_same = |known: &Granted| {
            let same_claims = match (&known.claims, &claims) {
                (Some(known), Some(claims)) => Arc::ptr_eq(known, claims),
                (known, claims) => known.is_none() && claims.is_none(),
            };
            same_claims && Arc::ptr_eq(&known.permissions, &permissions)
        };
        if let Some(known) = known.filter(is_same) {
            return Some(known.grants);
        }
        let grants = permissions.grants(socket.namespace(), claims.as_deref());
        // Nothing is left to whom the file does not name any more.
        let grants = Arc::new(grants.ok().flatten().unwrap_or_default());
        let granted = Granted {
            permissions,
            claims,
            grants: Arc::clone(&grants),
        };
        socket.extensions().insert(granted);
        Some(grants)
    }

    /// Leaves the rooms that the socket may not be in any more, and joins those that it is put
    /// into. A join that is under way was allowed before, so it is looked at again.
    pub(super) fn settle(&self, socket: &Socket) {
        let is_settled = socket.is_settled();
        self.settle_now(socket);
        if !is_settled {
            let (permits, socket) = (self.clone(), socket.clone());
            tokio::spawn(async move {
                let settled = async {
                    while !socket.is_settled() {
                        sleep(SETTLE_STEP).await;
                    }
                };
                // Whatever is open for longer has failed.
                let _late = timeout(limits::OPERATION_DEADLINE, settled).await;
                permits.settle_now(&socket);
            });
        }
    }

    /// A room that cannot be left now is left by the resume that follows.
    fn settle_now(&self, socket: &Socket) {
        let Some(grants) = self.of(socket) else {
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
                    Ok(_) => tell_left(&socket, gone),
                    Err(_) => socket.close_for_now(),
                }
            });
        }
        let rooms = socket.rooms();
        let is_new = |room: &&str| !rooms.iter().any(|known| known == room);
        let new: Vec<String> = grants.joined().filter(is_new).map(str::to_owned).collect();
        if !new.is_empty() {
            socket.join_by_right(new).forget();
        }
    }

    /// Whether a client may read something of a room. Nobody reads what others are sent privately.
    pub(super) fn may_read(&self, socket: &Socket, room: &str, right: Right) -> bool {
        check_read(self.of(socket).as_deref(), socket, room, right).is_ok()
    }
}

/// Tells a client which rooms it was taken out of: it could not know that it misses something.
fn tell_left(socket: &Socket, rooms: Vec<String>) {
    if !rooms.is_empty() {
        socket.emit(LEFT, (rooms,)).forget();
    }
}

/// Whether a client may publish an event of this name: others take some for the node's own words.
pub(super) fn check_name(grants: Option<&Grants>, event: &Bytes) -> Result<(), Refusal> {
    let name = args::event_name(event).unwrap_or_default();
    match grants.is_some() && [LEFT, PRESENCE].contains(&name.as_str()) {
        true => Err(Refusal::forbidden(format!(
            "the event {name:?} is the server's own"
        ))),
        false => Ok(()),
    }
}

/// Whether a client may do something with a room; without grants it may do everything.
pub(super) fn check(grants: Option<&Grants>, room: &str, right: Right) -> Result<(), Refusal> {
    let Some(grants) = grants else { return Ok(()) };
    let rights = grants.rights(room);
    let has = match right {
        Right::Join => rights.may_be_in(),
        right => rights.has(right),
    };
    match has {
        true => Ok(()),
        false => Err(forbidden(right, room)),
    }
}

/// Whether it may ask who is in a room, or what was said: never in one that is a session's own.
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

/// Whether it may leave a room: not one that it was put into.
pub(super) fn check_leave(grants: Option<&Grants>, room: &str) -> Result<(), Refusal> {
    let rights = grants.map_or(Rights::default(), |grants| grants.rights(room));
    match rights.has(Right::Joined) {
        true => Err(Refusal::forbidden(format!(
            "this client is always in {room:?}"
        ))),
        false => Ok(()),
    }
}

/// Whether it may publish to all of these rooms.
pub(super) fn check_target(
    grants: Option<&Grants>,
    socket: &Socket,
    target: &Target,
) -> Result<(), Refusal> {
    let Some(of) = grants else { return Ok(()) };
    for room in &target.rooms {
        match socket.is_socket_room(room) {
            true if of.reaches_sockets() => {}
            true => return Err(Refusal::forbidden("no permission for private messages")),
            false => check(grants, room, Right::Publish)?,
        }
    }
    Ok(())
}

fn forbidden(right: Right, room: &str) -> Refusal {
    Refusal::forbidden(format!("no permission: {} {room:?}", right.word()))
}

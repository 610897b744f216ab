//! Enforces the policy file on the sockets of the built-in handler.
//!
//! [`Authorizer`] decides about connects, and updates the rooms of connected sockets when the file
//! or a token changes.
//!
//! - `restricted`: applies the restrictions on connecting to every other handler too.

mod restricted;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use roomcast_engine::CloseReason;
use roomcast_platform::edge;
use roomcast_platform::files::Watched;
use roomcast_platform::logging::LogThrottle;
use roomcast_platform::memory::Reservation;
use roomcast_types::ids::SocketId;
use serde_json::json;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use super::checks::check_read;
use crate::auth::jwt::Claims;
use crate::auth::policy::{EXCLUDED, Grants, Permissions, Rights};
use crate::socketio::{
    Decision, OperationError, Rejection, RoomSet, Socket, TokenPolicy, WeakSocket,
};

/// The number of tracked sockets below which dead ones are not pruned.
const PRUNE_MIN: usize = 1024;
/// The interval for polling whether a socket's operations have completed.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The longest wait for a room token's expiry. The wall clock may be adjusted in the meantime.
const EXPIRY_WAIT_MAX: Duration = Duration::from_secs(60);

static IGNORED: LogThrottle = LogThrottle::new();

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
    /// Held while a socket is updated, so that older rights never overwrite newer ones.
    syncing: Arc<Mutex<()>>,
    /// The grants that were computed last, with which the next ones share their memory.
    recent_grants: Arc<Mutex<Grants>>,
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
    _memory: Arc<Reservation>,
}

/// The task that updates a socket when its next room token expires. It ends with the connection.
#[derive(Clone)]
struct ExpiryTimer {
    _task: Arc<AbortOnDropHandle<()>>,
}

impl TokenPolicy for Authorizer {
    fn decide(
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
                true if claims.is_some() => EXCLUDED,
                true => "this namespace does not allow guests: a token is needed",
                false => {
                    "the policy file does not list this namespace, so no client may connect to it"
                }
            };
            return Err(forbidden(message));
        };
        for note in grants.ignored() {
            IGNORED.count(note, |reason, count| {
                tracing::warn!(reason, count, "the policy file ignores a claim's value");
            });
        }
        let (names, beginnings) = grants.may_be_in();
        Ok(Some(Decision {
            senders: grants.sender_rooms(),
            denies_subscriber: !permissions.allows_subscriber(namespace, claims),
            rooms: grants.joined().map(str::to_owned).collect(),
            may_stay: Some(RoomSet { names, beginnings }),
            has_policy: true,
            ..Decision::default()
        }))
    }
}

impl Authorizer {
    pub(crate) fn new(file: Watched<Permissions>, allows_unlisted: bool) -> Self {
        Self {
            file,
            allows_unlisted,
            tracked: Arc::default(),
            syncing: Arc::default(),
            recent_grants: Arc::default(),
        }
    }

    /// Creates the authorizer of a production node without a policy file, which allows nothing.
    pub(super) fn without_rules() -> Self {
        let empty = Watched::open("policy-file", Vec::new(), || Ok(Permissions::default()));
        Self::new(empty.expect("no file is read"), false)
    }

    /// Reloads the file until `stop` is cancelled. Rights that a change removes are withdrawn from
    /// connected clients immediately. Calls `changed` with each new policy.
    pub(crate) async fn watch(
        self,
        stop: CancellationToken,
        changed: impl Fn(&Arc<Permissions>) + Send + Sync,
    ) {
        let apply = |policy: &Arc<Permissions>| {
            self.recheck_all();
            changed(policy);
        };
        self.file.watch(stop, apply).await;
    }

    pub(super) fn recheck_all(&self) {
        let tracked: Vec<WeakSocket> = self.tracked.lock().sockets.values().cloned().collect();
        for socket in tracked.iter().filter_map(WeakSocket::upgrade) {
            match Self::is_tracked(&socket) {
                true => self.recheck(&socket),
                false => self.close_if_excluded(&socket),
            }
        }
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
        let policy: Arc<dyn TokenPolicy> = Arc::new(self.clone());
        socket.extensions().insert(policy);
        self.tracked.lock().add(socket);
        socket.local.announce_removals_as_left();
        // The file may have changed since the decision, and a recovered session may lack rooms
        // that its new token grants.
        self.recheck(socket);
    }

    /// Whether the rules for rooms are enforced on a socket when the file or a token changes.
    pub(super) fn is_tracked(socket: &Socket) -> bool {
        socket.extensions().get::<Arc<dyn TokenPolicy>>().is_some()
    }

    /// Applies the current policy and token to a connected socket.
    pub(super) fn recheck(&self, socket: &Socket) {
        match socket.check_admission(socket.claims().as_deref()) {
            // In development mode, a namespace that left the file is open to a new connection.
            Ok(())
                if self.allows_unlisted
                    && !self.lists(socket.namespace())
                    && self.grants(socket).is_some() =>
            {
                socket.close_for_retry()
            }
            Ok(()) => self.sync_rooms(socket),
            Err(_) => close_as_forbidden(socket),
        }
    }

    #[cfg(test)]
    pub(super) fn tracked_sockets(&self) -> Vec<Socket> {
        let tracked = self.tracked.lock();
        tracked
            .sockets
            .values()
            .filter_map(WeakSocket::upgrade)
            .collect()
    }

    pub(super) fn untrack(&self, socket: &Socket) {
        self.tracked.lock().sockets.remove(&socket.connection_id());
    }

    /// Like [`Self::grants`], for a client that has no socket yet.
    pub(super) fn grants_at_connect(
        &self,
        namespace: &str,
        claims: Option<&Claims>,
    ) -> Option<Grants> {
        let permissions = self.file.get();
        let grants = || permissions.grants(namespace, claims).ok().flatten();
        let is_covered = !self.allows_unlisted || permissions.lists(namespace);
        is_covered.then(|| grants().unwrap_or_else(Grants::void))
    }

    /// Returns what a socket may do. `None` allows everything, in a namespace that is open in
    /// development mode. A backend that admits a socket gives it no rights here.
    pub(super) fn grants(&self, socket: &Socket) -> Option<Arc<Grants>> {
        let permissions = self.file.get();
        let cached: Option<CachedGrants> = socket.extensions().get();
        if self.allows_unlisted && cached.is_none() && !permissions.lists(socket.namespace()) {
            return None;
        }
        let claims = socket.shared_claims();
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
        // A socket that the file does not cover has no rights.
        let mut grants = grants.ok().flatten().unwrap_or_else(Grants::void);
        grants.share(&mut self.recent_grants.lock());
        let grants = Arc::new(grants);
        let pool = &socket.local.session.account().memory().connections;
        let granted = CachedGrants {
            _memory: Arc::new(pool.charge(socket.namespace(), grants.bytes())),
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
            edge::spawn(async move {
                let completed = async {
                    while !socket.operations_completed() {
                        sleep(POLL_INTERVAL).await;
                    }
                };
                // An operation that is pending for longer has failed.
                let _late = timeout(super::PENDING_MAX, completed).await;
                authorizer.sync_rooms_once(&socket);
            });
        }
    }

    /// Updates the socket's rooms once.
    fn sync_rooms_once(&self, socket: &Socket) {
        let _syncing = self.syncing.lock();
        let Some(grants) = self.grants(socket) else {
            return;
        };
        socket.local.set_sender_rooms(|| grants.sender_rooms());
        self.watch_expiry(socket);
        // A backend with channels addresses a socket through a room that ends with its ID.
        let has_channel = socket.local.channel().is_some();
        let is_own = |room: &str| room == socket.id() || has_channel && room.ends_with(socket.id());
        let is_gone = |room: &String| {
            !grants.rights(room).may_be_in()
                && !is_own(room)
                && !socket.room_token_rights(room).may_be_in()
        };
        let mut gone = socket.rooms_by_right();
        gone.retain(is_gone);
        if !gone.is_empty() {
            socket.leave_forbidden(gone);
        }
        let rooms = socket.rooms();
        let is_new = |room: &&str| {
            rooms
                .binary_search_by(|joined| joined.as_str().cmp(room))
                .is_err()
        };
        let new: Vec<String> = grants.joined().filter(is_new).map(str::to_owned).collect();
        if !new.is_empty() {
            let (joined, socket) = (socket.join_by_right(new.clone()).start(), socket.clone());
            edge::spawn(async move {
                match joined.await {
                    Ok(_) => {}
                    // The client's own joins have used up `rooms_per_socket_max`.
                    Err(OperationError::Invalid) => socket.emit_left(new),
                    Err(_) => socket.close_for_retry(),
                }
            });
        }
    }

    fn watch_expiry(&self, socket: &Socket) {
        let Some(wait) = socket.next_room_token_expiry() else {
            return;
        };
        let (authorizer, weak) = (self.clone(), socket.downgrade());
        let task = edge::spawn(async move {
            sleep(wait.min(EXPIRY_WAIT_MAX)).await;
            if let Some(socket) = weak.upgrade() {
                authorizer.sync_rooms_once(&socket);
            }
        });
        socket.extensions().insert(ExpiryTimer {
            _task: Arc::new(AbortOnDropHandle::new(task)),
        });
    }

    /// Whether a client may read a room's members, presence or history. Private rooms can never be
    /// read.
    pub(super) fn may_read(&self, socket: &Socket, room: &str, right: Rights) -> bool {
        check_read(self.grants(socket).as_deref(), socket, room, right).is_ok()
    }
}

/// The client reconnects and is then rejected. Its session stays resumable, so a mistake in the
/// policy loses no events if it is corrected in time.
fn close_as_forbidden(socket: &Socket) {
    socket.close_with_reason("forbidden", CloseReason::Overloaded);
}

fn forbidden(message: &str) -> Rejection {
    Rejection::new(message).with_data(json!({ "code": "forbidden" }))
}

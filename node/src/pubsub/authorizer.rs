//! Enforces the policy on the sockets of the built-in handler.
//!
//! [`Authorizer`] decides about connects, and updates the rooms of connected sockets when the
//! document or a token changes.
//!
//! - `restricted`: applies the restrictions on connecting to every other handler too.
//! - `settle`: withdraws from all sockets what a new document no longer allows.
//! - `preview`: counts the sockets that would lose something through a document.

mod preview;
mod restricted;
mod settle;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use roomcast_engine::CloseReason;
use roomcast_platform::edge;
use roomcast_platform::logging::LogThrottle;
use roomcast_platform::memory::Reservation;
use roomcast_types::ids::SocketId;
use serde_json::json;
use tokio::time::{sleep, timeout};
use tokio_util::task::AbortOnDropHandle;

use super::checks::check_read;
use crate::auth::jwt::Claims;
use crate::auth::policy::{EXCLUDED, Grants, Permissions, Rights};
use crate::auth::{AccessRules, Authenticator};
use crate::socketio::{
    Decision, OpenWork, OperationError, Rejection, RoomSet, Socket, TokenPolicy, WeakSocket,
    WorkGuard,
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

/// The policy, and the sockets of this node that it applies to. Clones share their state.
#[derive(Clone)]
pub(crate) struct Authorizer(Arc<AuthorizerState>);

impl fmt::Debug for Authorizer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Authorizer").finish_non_exhaustive()
    }
}

struct AuthorizerState {
    authenticator: Authenticator,
    tracked: Mutex<TrackedSockets>,
    open_work: OpenWork,
    /// The last rules to which all sockets have been brought. Held while that is in progress.
    settled: tokio::sync::Mutex<Weak<AccessRules>>,
    /// Held while a socket is updated, so that older rights never overwrite newer ones.
    syncing: Mutex<()>,
    /// The grants that were computed last, with which the next ones share their memory.
    recent_grants: Mutex<Grants>,
}

/// The sockets of this node, whichever handler serves them.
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

/// A socket's cached grants. They are valid until the policy or the token changes.
#[derive(Clone)]
struct CachedGrants {
    permissions: Arc<Permissions>,
    claims: Option<Arc<Claims>>,
    grants: Arc<Grants>,
    _memory: Arc<Reservation>,
}

/// Marks a socket whose join or leave has had an unknown outcome. It may be applied at any later
/// time, so only a resume can bring the socket under another policy.
#[derive(Clone)]
pub(super) struct UndecidedRooms;

/// The task that updates a socket when its next room token expires. It ends with the connection.
#[derive(Clone)]
struct ExpiryTimer {
    _task: Arc<AbortOnDropHandle<()>>,
}

impl TokenPolicy for AuthorizerState {
    fn covers(&self, namespace: &str) -> bool {
        let rules = self.authenticator.rules();
        rules.is_some_and(|rules| rules.covers(namespace))
    }

    fn decide(
        &self,
        namespace: &str,
        claims: Option<&Claims>,
    ) -> Result<Option<Decision>, Rejection> {
        if self.authenticator.allows_everything() {
            return Ok(None);
        }
        // No client sees this rejection: a connect is retried, and a socket is closed.
        let rules = self.authenticator.rules();
        let rules = rules.ok_or_else(|| forbidden("no document is in effect"))?;
        if !rules.covers(namespace) {
            return Ok(None);
        }
        let permissions = &rules.policy;
        let grants = permissions.grants(namespace, claims).map_err(|too_many| {
            Rejection::new(too_many.to_string()).with_data(json!({ "code": "token_invalid" }))
        })?;
        let Some(grants) = grants else {
            let message = match permissions.lists(namespace) {
                true if claims.is_some() => EXCLUDED,
                true => "this namespace does not allow guests: a token is needed",
                false => "the policy does not list this namespace, so no client may connect to it",
            };
            return Err(forbidden(message));
        };
        for note in grants.ignored() {
            IGNORED.count(note, |reason, count| {
                tracing::warn!(reason, count, "the policy ignores a claim's value");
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
    /// Creates an authorizer that follows the rules of `authenticator`.
    pub(crate) fn new(authenticator: Authenticator) -> Self {
        Self(Arc::new(AuthorizerState {
            authenticator,
            tracked: Mutex::default(),
            open_work: OpenWork::default(),
            settled: tokio::sync::Mutex::default(),
            syncing: Mutex::default(),
            recent_grants: Mutex::default(),
        }))
    }

    /// See [`TokenPolicy::decide`].
    pub(super) fn decide(
        &self,
        namespace: &str,
        claims: Option<&Claims>,
    ) -> Result<Option<Decision>, Rejection> {
        self.0.decide(namespace, claims)
    }

    /// Starts to enforce the rules for rooms on a socket.
    pub(super) fn track(&self, socket: &Socket) {
        let policy = || Arc::<AuthorizerState>::clone(&self.0) as Arc<dyn TokenPolicy>;
        socket.connection.policy.get_or_init(policy);
        // The policy may have changed since the decision, and a recovered session may lack rooms
        // that its new token grants.
        if !self.0.authenticator.allows_everything() {
            self.recheck(socket);
        }
    }

    /// Whether the rules for rooms are enforced on a socket when the policy or a token changes.
    pub(super) fn is_tracked(socket: &Socket) -> bool {
        socket.connection.policy.get().is_some()
    }

    /// Makes a switch of the policy wait for a client's join or leave.
    pub(super) fn begin_request(&self, socket: &Socket) -> WorkGuard {
        self.0.open_work.requests.begin(socket)
    }

    /// Applies the current policy and token to a connected socket.
    pub(super) fn recheck(&self, socket: &Socket) {
        if self.confirm_admission(socket) {
            self.sync_rooms(socket);
        }
    }

    /// Closes a socket that the built-in handler would not admit now. Returns whether it stays, and
    /// the policy decides about its rooms.
    fn confirm_admission(&self, socket: &Socket) -> bool {
        let Some(rules) = self.0.authenticator.rules() else {
            socket.close_for_retry();
            return false;
        };
        if !rules.policy.is_empty() {
            socket.local.announce_removals_as_left();
        }
        if !rules.covers(socket.namespace()) {
            // In development mode, a namespace that left the policy is open to a new connection.
            if socket.extensions().get::<CachedGrants>().is_some() {
                socket.close_for_retry();
            }
            return false;
        }
        let admission = socket.check_admission(socket.claims().as_deref());
        admission
            .inspect_err(|_| close_as_forbidden(socket))
            .is_ok()
    }

    #[cfg(test)]
    pub(super) fn tracked_sockets(&self) -> Vec<Socket> {
        let sockets = self.weak_sockets();
        sockets.iter().filter_map(WeakSocket::upgrade).collect()
    }

    fn weak_sockets(&self) -> Vec<WeakSocket> {
        self.0.tracked.lock().sockets.values().cloned().collect()
    }

    /// Like [`Self::grants`], for a client that has no socket yet.
    pub(super) fn grants_at_connect(
        &self,
        namespace: &str,
        claims: Option<&Claims>,
    ) -> Option<Grants> {
        let Some(rules) = self.0.authenticator.rules() else {
            return Some(Grants::void());
        };
        let grants = || rules.policy.grants(namespace, claims).ok().flatten();
        (rules.covers(namespace)).then(|| grants().unwrap_or_else(Grants::void))
    }

    /// Returns what a socket may do. `None` allows everything, in a namespace that is open in
    /// development mode. A backend that admits a socket gives it no rights here.
    #[inline]
    pub(super) fn grants(&self, socket: &Socket) -> Option<Arc<Grants>> {
        match self.0.authenticator.allows_everything() {
            true => None,
            false => self.grants_by_policy(socket),
        }
    }

    fn grants_by_policy(&self, socket: &Socket) -> Option<Arc<Grants>> {
        let Some(rules) = self.0.authenticator.rules() else {
            // The client must retry, and must not see its request rejected.
            socket.close_for_retry();
            return Some(Arc::new(Grants::void()));
        };
        let permissions = &rules.policy;
        let cached: Option<CachedGrants> = socket.extensions().get();
        if cached.is_none() && !rules.covers(socket.namespace()) {
            return None;
        }
        let claims = socket.shared_claims();
        let is_same = |cached: &CachedGrants| {
            let same_claims = match (&cached.claims, &claims) {
                (Some(cached), Some(claims)) => Arc::ptr_eq(cached, claims),
                (cached, claims) => cached.is_none() && claims.is_none(),
            };
            same_claims && Arc::ptr_eq(&cached.permissions, permissions)
        };
        if let Some(cached) = cached.filter(is_same) {
            return Some(cached.grants);
        }
        let grants = permissions.grants(socket.namespace(), claims.as_deref());
        // A socket that the policy does not cover has no rights.
        let mut grants = grants.ok().flatten().unwrap_or_else(Grants::void);
        grants.share(&mut self.0.recent_grants.lock());
        let grants = Arc::new(grants);
        let pool = &socket.local.session.account().memory().connections;
        let granted = CachedGrants {
            _memory: Arc::new(pool.charge(socket.namespace(), grants.bytes())),
            permissions: Arc::clone(permissions),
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

    /// Updates the socket's rooms once. A socket without any grants is being closed, and keeps its
    /// rooms for a resume under a corrected policy.
    fn sync_rooms_once(&self, socket: &Socket) {
        let (_syncing, updates) = (self.0.syncing.lock(), &self.0.open_work.updates);
        let Some(grants) = self.grants(socket).filter(|grants| !grants.is_void) else {
            return;
        };
        socket.local.set_sender_rooms(|| grants.sender_rooms());
        self.watch_expiry(socket);
        let gone = forbidden_rooms(socket, &grants);
        if !gone.is_empty() {
            socket.leave_forbidden(gone, updates.begin(socket));
        }
        let rooms = socket.rooms();
        let is_new = |room: &&str| {
            rooms
                .binary_search_by(|joined| joined.as_str().cmp(room))
                .is_err()
        };
        let new: Vec<String> = grants.joined().filter(is_new).map(str::to_owned).collect();
        if !new.is_empty() {
            let work = updates.begin(socket);
            let (joined, socket) = (socket.join_by_right(new.clone()).start(), socket.clone());
            edge::spawn(async move {
                match joined.await {
                    Ok(_) => {}
                    // The client's own joins have used up `rooms_per_socket_max`.
                    Err(OperationError::Invalid) => socket.emit_left(new),
                    Err(_) => socket.close_for_retry(),
                }
                drop(work);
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

/// Returns the rooms that a client has joined by a right that it no longer has.
fn forbidden_rooms(socket: &Socket, grants: &Grants) -> Vec<String> {
    // A backend with channels addresses a socket through a room that ends with its ID.
    let has_channel = socket.local.channel().is_some();
    let is_own = |room: &str| room == socket.id() || has_channel && room.ends_with(socket.id());
    let mut rooms = socket.rooms_by_right();
    rooms.retain(|room| {
        !grants.rights(room).may_be_in()
            && !is_own(room)
            && !socket.room_token_rights(room).may_be_in()
    });
    rooms
}

/// The client reconnects and is then rejected. Its session stays resumable, so a mistake in the
/// policy loses no events if it is corrected in time.
fn close_as_forbidden(socket: &Socket) {
    socket.close_with_reason("forbidden", CloseReason::Overloaded);
}

fn forbidden(message: &str) -> Rejection {
    Rejection::new(message).with_data(json!({ "code": "forbidden" }))
}

//! Enforces `rooms_per_namespace`, and keeps one user from using all of it.
//!
//! The first half of the limit is open to every user. A room that a user creates in the second half
//! counts against that user's share on this node until the room is gone.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use parking_lot::Mutex;
use roomcast_platform::metrics;
use roomcast_platform::shares::{Charge, Shares, User};
use roomcast_state::queries::ExistingRooms;
use tokio::time::Instant;

use super::reply::{Code, Refusal};
use super::request;
use crate::socketio::{Event, Io, OperationError, Socket};

/// A user's share is this fraction of a namespace's limit.
pub(super) const SHARE_DIVISOR: usize = 32;

/// How many charged rooms a request looks at, in addition to two for each room that it adds.
const CHECKS_PER_REQUEST: usize = 16;

#[derive(Debug)]
pub(super) struct RoomLimit {
    /// Rooms per namespace, not counting the private rooms of sockets.
    max: usize,
    shares: Arc<Shares>,
    /// The charged rooms. Requests look at them in turn, and release those that are gone.
    charged: Mutex<VecDeque<ChargedRoom>>,
}

#[derive(Debug)]
struct ChargedRoom {
    namespace: Arc<str>,
    name: String,
    /// Until this time, a missing room may still be created by a pending operation.
    pending_until: Instant,
    _charge: Charge,
}

impl RoomLimit {
    pub(super) fn new(max: usize) -> Self {
        Self {
            max,
            shares: Shares::new("rooms_per_user", max.div_ceil(SHARE_DIVISOR)),
            charged: Mutex::default(),
        }
    }

    /// Whether the socket's namespace is at least half full. Only then is [`Self::check`] needed.
    pub(super) fn is_near(&self, socket: &Socket) -> bool {
        socket.room_count() >= self.max / 2
    }

    /// Checks a `join` or a `publish`.
    pub(super) async fn check(&self, socket: &Socket, event: &Event) -> Result<(), Refusal> {
        let mut new = request::rooms_named(event);
        // A request with more rooms is rejected later.
        new.truncate(roomcast_state::TARGETS_MAX);
        // The socket's own rooms exist, and need no query.
        socket.with_session(|session| new.retain(|room| !session.is_in(room)));
        if new.is_empty() {
            return Ok(());
        }
        request::check_lengths(socket, &new)?;
        let ((count, existing), max) = (find_rooms(&socket.io(), new.clone()).await?, self.max);
        let mut existing = existing.into_iter();
        new.retain(|_| existing.next() == Some(false));
        if new.is_empty() || count < max / 2 {
            return Ok(());
        }
        self.release_gone(socket, CHECKS_PER_REQUEST + 2 * new.len())
            .await?;
        if count >= max {
            metrics::limits_reached("rooms_per_namespace").increment(1);
            let message = format!("this namespace has reached its limit of {max} rooms");
            return Err(Refusal::new(Code::Overloaded, message));
        }
        let user = User::new((socket.namespace(), socket.user()));
        let charged = new.into_iter().map(|name| {
            Some(ChargedRoom {
                namespace: Arc::clone(&socket.local.namespace),
                name,
                pending_until: Instant::now() + super::PENDING_MAX,
                _charge: self.shares.try_take(user)?,
            })
        });
        let charged: Vec<_> = charged.collect::<Option<_>>().ok_or_else(|| {
            let message = format!("this user has used up its share of the namespace's {max} rooms");
            Refusal::new(Code::Overloaded, message)
        })?;
        self.charged.lock().extend(charged);
        Ok(())
    }

    /// Looks at the next charged rooms, and releases those that are gone.
    async fn release_gone(&self, socket: &Socket, checks: usize) -> Result<(), OperationError> {
        let mut by_namespace: BTreeMap<Arc<str>, Vec<String>> = BTreeMap::new();
        for room in self.charged.lock().iter().take(checks) {
            let names = by_namespace.entry(Arc::clone(&room.namespace));
            names.or_default().push(room.name.clone());
        }
        let (mut exists, now) = (BTreeMap::new(), Instant::now());
        for (namespace, names) in by_namespace {
            let (_, existing) = find_rooms(&socket.io().of(&namespace), names.clone()).await?;
            let keys = names.into_iter().map(|name| (Arc::clone(&namespace), name));
            exists.extend(keys.zip(existing));
        }
        let mut charged = self.charged.lock();
        for _ in 0..checks.min(charged.len()) {
            // Another request may have looked at these rooms in the meantime.
            let key = |room: &ChargedRoom| (Arc::clone(&room.namespace), room.name.clone());
            let found = charged.front().and_then(|room| exists.get(&key(room)));
            let Some((&exists, mut room)) = found.and_then(|it| Some((it, charged.pop_front()?)))
            else {
                break;
            };
            if exists {
                room.pending_until = now;
            }
            if exists || now < room.pending_until {
                charged.push_back(room);
            }
        }
        Ok(())
    }
}

/// Counts the rooms of a namespace, and returns for each of `rooms` whether it exists.
async fn find_rooms(io: &Io, rooms: Vec<String>) -> Result<(usize, Vec<bool>), OperationError> {
    let namespace = io.namespace().into();
    Ok(io.query(ExistingRooms { namespace, rooms }).await?.1)
}

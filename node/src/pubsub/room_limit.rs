//! Enforces `rooms_per_namespace`, and keeps one user from using all of it.
//!
//! The first half of the limit is open to every user. A room that a user creates in the second half
//! counts against that user's share on this node until the room is gone.
//!
//! The rooms of this node's pending operations count as created. Other nodes cannot see them, so a
//! request for a new room waits while they amount to a share.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Bound::{Excluded, Unbounded};
use std::sync::Arc;

use parking_lot::Mutex;
use roomcast_platform::limiter::{Limiter, NamespaceKey, Permit, UserInNamespace, table};
use roomcast_platform::metrics;
use roomcast_state::queries::ExistingRooms;
use roomcast_types::limits::USER_SHARE_DIVISOR;
use tokio::time::Instant;

use super::reply::{Code, Refusal};
use crate::socketio::{Io, OperationError, Socket};

/// How many charged rooms a request looks at, in addition to two for each room that it adds.
const CHECKS_PER_REQUEST: usize = 16;

#[derive(Debug)]
pub(super) struct RoomLimit {
    /// Rooms per namespace, not counting the private rooms of sockets.
    max: usize,
    shares: Arc<Limiter<UserInNamespace>>,
    /// The rooms that pending operations may create, by namespace.
    pending: Arc<Limiter<NamespaceKey>>,
    charged: Mutex<Charged>,
}

#[derive(Debug, Default)]
struct Charged {
    /// Each namespace's charged rooms. Its requests look at them in turn, and release those that
    /// are gone.
    rooms: BTreeMap<Arc<str>, VecDeque<ChargedRoom>>,
    /// Requests also visit the other namespaces in turn, because these may have no more requests.
    visited: Arc<str>,
}

#[derive(Debug)]
struct ChargedRoom {
    name: String,
    /// Until this time, a missing room may still be created by a pending operation.
    pending_until: Instant,
    _permit: Permit<UserInNamespace>,
}

/// Counts the rooms that an operation may create. It must be held until the operation completes.
pub(super) type PendingRooms = Option<Permit<NamespaceKey>>;

impl Charged {
    fn visit_next(&mut self) -> Option<Arc<str>> {
        let mut later = self
            .rooms
            .range::<str, _>((Excluded(&*self.visited), Unbounded));
        let next = Arc::clone(later.next().or(self.rooms.first_key_value())?.0);
        self.visited = Arc::clone(&next);
        Some(next)
    }
}

impl RoomLimit {
    pub(super) fn new(max: usize) -> Self {
        Self {
            max,
            shares: table::ROOMS_PER_USER.limiter_from(max),
            pending: table::PENDING_ROOMS.limiter_from(max),
            charged: Mutex::default(),
        }
    }

    /// Admits a request without a query, if it would fit even if all of its rooms were new.
    pub(super) fn admit_at_once(
        &self,
        namespace: &str,
        rooms: usize,
        existing: impl FnOnce() -> Option<usize>,
    ) -> Option<Permit<NamespaceKey>> {
        let namespace = NamespaceKey::new(namespace);
        let charge = self.pending.charge(&namespace, rooms);
        // This order can count an operation that is just completing twice, but cannot miss it.
        let pending = self.pending.held_by(&namespace);
        let fits = pending + existing()? <= self.max / 2;
        (fits && pending < self.max / USER_SHARE_DIVISOR).then_some(charge)
    }

    /// Admits a `join` or a `publish` that names these rooms.
    pub(super) async fn admit(
        &self,
        socket: &Socket,
        rooms: &[String],
    ) -> Result<PendingRooms, Refusal> {
        let mut new = rooms.to_vec();
        new.sort_unstable();
        new.dedup();
        // The socket's own rooms exist, and need no query.
        socket.with_session(|session| new.retain(|room| !session.is_in(room)));
        if new.is_empty() {
            return Ok(None);
        }
        let (io, local_count) = (socket.io(), socket.room_count());
        let (count, existing) = find_rooms(socket, &io, new.clone()).await?;
        let mut existing = existing.into_iter();
        new.retain(|_| existing.next() == Some(false));
        if new.is_empty() {
            return Ok(None);
        }
        let checks = CHECKS_PER_REQUEST + 2 * new.len();
        self.release_gone(socket, &io, checks).await?;
        let other = self.charged.lock().visit_next();
        if let Some(other) = other.filter(|it| **it != *io.namespace()) {
            self.release_gone(socket, &io.of(&other), checks).await.ok();
        }
        let namespace = NamespaceKey::new(socket.namespace());
        let turn = self.pending.reserve(&namespace, 1).await;
        let charge = self.pending.charge(&namespace, new.len());
        drop(turn);
        let pending = self.pending.held_by(&namespace);
        // A gateway's own count can be old, unless it has changed during this request.
        let count = match socket.room_count() {
            now if now == local_count => count,
            now => now.max(count),
        };
        self.charge_user(socket, new, count + pending)?;
        Ok(Some(charge))
    }

    /// Charges the new rooms that are in the second half. `total` includes all new rooms.
    fn charge_user(
        &self,
        socket: &Socket,
        mut new: Vec<String>,
        total: usize,
    ) -> Result<(), Refusal> {
        let max = self.max;
        if total <= max / 2 {
            return Ok(());
        }
        if total > max {
            metrics::limits_reached("rooms_per_namespace").increment(1);
            let message = format!("this namespace has reached its limit of {max} rooms");
            return Err(Refusal::new(Code::Overloaded, message));
        }
        new.truncate(total - max / 2);
        let user = socket.user().in_namespace(socket.namespace());
        let charged = new.into_iter().map(|name| {
            Some(ChargedRoom {
                name,
                pending_until: Instant::now() + super::PENDING_MAX,
                _permit: self.shares.try_reserve(&user, 1)?,
            })
        });
        let charged: Vec<_> = charged.collect::<Option<_>>().ok_or_else(|| {
            let message = format!("this user has used up its share of the namespace's {max} rooms");
            Refusal::new(Code::Overloaded, message)
        })?;
        let (namespace, mut all) = (Arc::clone(&socket.local.namespace), self.charged.lock());
        all.rooms.entry(namespace).or_default().extend(charged);
        Ok(())
    }

    /// Looks at a namespace's next charged rooms, and releases those that are gone.
    async fn release_gone(
        &self,
        socket: &Socket,
        io: &Io,
        checks: usize,
    ) -> Result<(), OperationError> {
        let names = match self.charged.lock().rooms.get(io.namespace()) {
            Some(rooms) => Vec::from_iter(rooms.iter().take(checks).map(|it| it.name.clone())),
            None => return Ok(()),
        };
        let now = Instant::now();
        let (_, existing) = find_rooms(socket, io, names.clone()).await?;
        let mut all = self.charged.lock();
        let Some(charged) = all.rooms.get_mut(io.namespace()) else {
            return Ok(());
        };
        for (name, exists) in names.into_iter().zip(existing) {
            // Another request may have looked at these rooms in the meantime.
            if charged.front().is_some_and(|room| room.name == name)
                && let Some(mut room) = charged.pop_front()
            {
                if exists {
                    room.pending_until = Instant::now();
                }
                if exists || now < room.pending_until {
                    charged.push_back(room);
                }
            }
        }
        if charged.is_empty() {
            all.rooms.remove(io.namespace());
        }
        Ok(())
    }
}

/// Counts the rooms of a namespace, and returns for each of `rooms` whether it exists. The query
/// uses the share of the socket's namespace, so that it never waits for a busier one.
async fn find_rooms(
    socket: &Socket,
    io: &Io,
    rooms: Vec<String>,
) -> Result<(usize, Vec<bool>), OperationError> {
    let namespace = io.namespace().into();
    let query = ExistingRooms { namespace, rooms };
    Ok(io.group().query_for(socket.namespace(), query).await?.1)
}

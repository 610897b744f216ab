//! Holds the permits of the presence subscriptions and requests of each socket, user and namespace.

use std::collections::BTreeMap;
use std::sync::Arc;

use roomcast_platform::limiter::{
    Limiter, NamespaceKey, Owner, Permit, SocketKey, User, UserInNamespace, table,
};
use roomcast_platform::memory::Pool;
use roomcast_platform::metrics;
use roomcast_types::limits;

use super::Key;
use super::memory::RoomMemory;
use crate::pubsub::authorizer::ConnectionId;
use crate::pubsub::reply::{Code, Refusal};
use crate::socketio::{Io, Socket};

/// One unit of a user's share of a namespace, and of its share of all namespaces.
pub(super) type UserPermits = (Permit<UserInNamespace>, Permit<User>);

#[derive(Debug)]
pub(super) struct PresenceLimits {
    /// The subscriptions by connection and room name, each with its user.
    subscriptions: BTreeMap<(ConnectionId, String), (User, Permit<SocketKey>)>,
    /// Each user's rooms, with their number of subscriptions. A room counts once for its user.
    watched: BTreeMap<(User, Key), (usize, UserPermits)>,
    rooms_per_socket: Arc<Limiter<SocketKey>>,
    rooms_per_user: Arc<Limiter<UserInNamespace>>,
    rooms_per_user_total: Arc<Limiter<User>>,
    requests_per_user: Arc<Limiter<UserInNamespace>>,
    requests_per_user_total: Arc<Limiter<User>>,
    /// The tracked rooms. The first subscription creates the limiter.
    rooms: Option<Arc<Limiter<NamespaceKey>>>,
    /// The bytes of the tracked rooms. The first subscription creates the limiter.
    memory: Option<Arc<Pool>>,
}

/// The permits that a new subscription needs in addition to those that its socket and user hold.
#[derive(Debug)]
pub(super) struct SubscriptionPermits {
    of_socket: Option<Permit<SocketKey>>,
    of_user: Option<UserPermits>,
}

impl Default for PresenceLimits {
    fn default() -> Self {
        Self {
            subscriptions: BTreeMap::new(),
            watched: BTreeMap::new(),
            rooms_per_socket: table::PRESENCE_ROOMS_PER_SOCKET.limiter(),
            rooms_per_user: table::PRESENCE_ROOMS_PER_USER.limiter(),
            rooms_per_user_total: table::PRESENCE_ROOMS_PER_USER_TOTAL.limiter(),
            requests_per_user: table::PRESENCE_REQUESTS_PER_USER.limiter(),
            requests_per_user_total: table::PRESENCE_REQUESTS_PER_USER_TOTAL.limiter(),
            rooms: None,
            memory: None,
        }
    }
}

fn refusal(limit: &str, max: usize) -> Refusal {
    let message = format!("the limit of {max} {} is reached", limit.replace('_', " "));
    Refusal::new(Code::Overloaded, message)
}

/// The refusal of a subscription that does not fit in the memory.
pub(super) fn no_memory() -> Refusal {
    let message = "this node has no memory for more presence subscriptions of this namespace";
    Refusal::new(Code::Overloaded, message)
}

/// Like [`refusal`], for a rejection that no limiter has counted.
fn counted_refusal(limit: &'static str, max: usize) -> Refusal {
    metrics::limits_reached(limit).increment(1);
    refusal(limit, max)
}

fn reserve_one<O: Owner>(limiter: &Arc<Limiter<O>>, owner: O) -> Result<Permit<O>, Refusal> {
    let permit = limiter.try_reserve(&owner, 1);
    permit.ok_or_else(|| refusal(limiter.name(), limiter.capacity()))
}

impl PresenceLimits {
    /// Takes the permits for a request until the room's task has handled it.
    pub(super) fn reserve_request(&self, socket: &Socket) -> Option<UserPermits> {
        let user = socket.user();
        let in_namespace = user.in_namespace(socket.namespace());
        Some((
            self.requests_per_user.try_reserve(&in_namespace, 1)?,
            self.requests_per_user_total.try_reserve(&user, 1)?,
        ))
    }

    /// Takes the permits for a subscription. Nothing may change before [`Self::add`] gets them.
    pub(super) fn reserve_subscription(
        &self,
        socket: &Socket,
        key: &Key,
    ) -> Result<SubscriptionPermits, Refusal> {
        let (connection_id, user) = (socket.connection_id(), socket.user());
        let mut permits = SubscriptionPermits {
            of_socket: None,
            of_user: None,
        };
        let subscription = (connection_id, key.1.clone());
        if !self.subscriptions.contains_key(&subscription) {
            let owner = SocketKey::new(subscription.0);
            permits.of_socket = Some(reserve_one(&self.rooms_per_socket, owner)?);
        }
        if !self.watched.contains_key(&(user, key.clone())) {
            permits.of_user = Some((
                reserve_one(&self.rooms_per_user, user.in_namespace(&key.0))?,
                reserve_one(&self.rooms_per_user_total, user)?,
            ));
        }
        Ok(permits)
    }

    /// Takes the permit for a room that the node does not track yet.
    pub(super) fn reserve_room(
        &mut self,
        socket: &Socket,
    ) -> Result<Permit<NamespaceKey>, Refusal> {
        let memory_limit = socket.io().memory_limit();
        let rooms = (self.rooms).get_or_insert_with(|| table::PRESENCE_ROOMS.limiter_from(0));
        rooms.resize_from(memory_limit);
        let namespace = NamespaceKey::new(socket.namespace());
        let (held, total) = (rooms.held_by(&namespace), rooms.capacity());
        // A guest can pose as many users, so guests leave a part of both limits to identities.
        if socket.identity().is_none() {
            for (count, max) in [
                (held, limits::PRESENCE_ROOMS_OF_GUESTS_MAX),
                (rooms.used(), total - total / 8),
            ] {
                if count >= max {
                    return Err(counted_refusal("presence_rooms_for_guests", max));
                }
            }
        }
        rooms.try_reserve(&namespace, 1).ok_or_else(|| match held {
            0 => counted_refusal("presence_rooms_per_node", total),
            _ => counted_refusal("presence_rooms_per_namespace", held),
        })
    }

    /// Takes the memory for a room that the node does not track yet.
    pub(super) fn reserve_memory(&mut self, io: &Io) -> Result<RoomMemory, Refusal> {
        let new = || io.connections_pool().derive(&table::PRESENCE_MEMORY);
        RoomMemory::reserve(self.memory.get_or_insert_with(new), io).ok_or_else(no_memory)
    }

    /// Records that a socket subscribes to a room.
    pub(super) fn add(&mut self, socket: &Socket, key: Key, permits: SubscriptionPermits) {
        let Some(permit) = permits.of_socket else {
            return;
        };
        let user = socket.user();
        let subscription = (socket.connection_id(), key.1.clone());
        self.subscriptions.insert(subscription, (user, permit));
        let new = || (0, permits.of_user.expect("a new room has permits"));
        self.watched.entry((user, key)).or_insert_with(new).0 += 1;
    }

    /// Records that a connection no longer subscribes to a room.
    pub(super) fn remove(&mut self, connection_id: &ConnectionId, key: &Key) {
        let Some((user, _)) = self.subscriptions.remove(&(*connection_id, key.1.clone())) else {
            return;
        };
        let room = (user, key.clone());
        match self.watched.get_mut(&room) {
            Some((count @ 2.., _)) => *count -= 1,
            _ => drop(self.watched.remove(&room)),
        }
    }

    #[cfg(test)]
    pub(super) fn is_empty(&self) -> bool {
        let holds_memory = self.memory.as_ref().is_some_and(|pool| pool.used() > 0);
        self.subscriptions.is_empty() && self.watched.is_empty() && !holds_memory
    }

    #[cfg(test)]
    pub(super) fn memory(&self) -> Arc<Pool> {
        Arc::clone(self.memory.as_ref().expect("a room has been watched"))
    }
}

//! Counts the presence subscriptions of each socket, user and namespace, and limits them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use roomcast_platform::memory::{Pool, Reservation};
use roomcast_platform::metrics;
use roomcast_platform::shares::User;
use roomcast_types::limits;

use super::Key;
use crate::pubsub::authorizer::ConnectionId;
use crate::pubsub::reply::{Code, Refusal};
use crate::socketio::Socket;

#[derive(Debug, Default)]
pub(super) struct Quota {
    /// Each connection's user and rooms.
    sockets: BTreeMap<ConnectionId, (User, BTreeSet<String>)>,
    /// Each user's rooms, with the number of that user's connections that subscribe to each.
    users: BTreeMap<User, BTreeMap<Key, usize>>,
    /// The tracked rooms, by namespace. The first subscription creates the pool.
    rooms: Option<Arc<Pool>>,
}

fn reached(limit: &'static str, max: usize) -> Refusal {
    metrics::limits_reached(limit).increment(1);
    let message = format!("the limit of {max} {} is reached", limit.replace('_', " "));
    Refusal::new(Code::Overloaded, message)
}

fn check_below(limit: &'static str, count: usize, max: usize) -> Result<(), Refusal> {
    match count < max {
        true => Ok(()),
        false => Err(reached(limit, max)),
    }
}

impl Quota {
    /// Checks a subscription against the limits of its socket and its user.
    pub(super) fn check(&self, socket: &Socket, key: &Key) -> Result<(), Refusal> {
        let of_socket = self.sockets.get(&socket.connection_id()).map(|it| &it.1);
        if let Some(rooms) = of_socket.filter(|rooms| !rooms.contains(&key.1)) {
            let max = limits::PRESENCE_ROOMS_PER_SOCKET_MAX;
            check_below("presence_rooms_per_socket", rooms.len(), max)?;
        }
        let of_user = self.users.get(&socket.user());
        if let Some(rooms) = of_user.filter(|rooms| !rooms.contains_key(key)) {
            let (limit, max) = (
                "presence_rooms_per_user",
                limits::PRESENCE_ROOMS_PER_USER_MAX,
            );
            check_below(limit, rooms.keys().filter(|it| it.0 == key.0).count(), max)?;
            check_below(limit, rooms.len(), limits::IDENTITY_SHARES * max)?;
        }
        Ok(())
    }

    /// Takes a slot for a room that the node does not track yet.
    pub(super) fn reserve_room(&mut self, socket: &Socket) -> Result<Reservation, Refusal> {
        let rooms = self.rooms.get_or_insert_with(|| {
            let total = limits::presence_rooms_per_node(socket.io().memory_limit());
            Pool::of_slots(limits::PRESENCE_ROOMS_MAX, total)
        });
        let (held, total) = (rooms.held_by(socket.namespace()), rooms.capacity());
        if socket.identity().is_none() {
            let limit = "presence_rooms_for_guests";
            check_below(limit, held, limits::PRESENCE_ROOMS_OF_GUESTS_MAX)?;
            check_below(limit, rooms.used(), total - total / 8)?;
        }
        rooms
            .try_reserve(socket.namespace(), 1)
            .ok_or_else(|| match held {
                0 => reached("presence_rooms_per_node", total),
                _ => reached("presence_rooms_per_namespace", held),
            })
    }

    /// Records that a socket subscribes to a room.
    pub(super) fn add(&mut self, socket: &Socket, key: Key) {
        let entry = self.sockets.entry(socket.connection_id());
        let (user, rooms) = entry.or_insert_with(|| (socket.user(), BTreeSet::new()));
        if rooms.insert(key.1.clone()) {
            *self.users.entry(*user).or_default().entry(key).or_default() += 1;
        }
    }

    /// Records that a connection no longer subscribes to a room.
    pub(super) fn remove(&mut self, connection_id: &ConnectionId, key: &Key) {
        let Some((user, rooms)) = self.sockets.get_mut(connection_id) else {
            return;
        };
        if rooms.remove(&key.1)
            && let Some(of_user) = self.users.get_mut(user)
        {
            match of_user.get_mut(key) {
                Some(count @ 2..) => *count -= 1,
                _ => drop(of_user.remove(key)),
            }
            if of_user.is_empty() {
                self.users.remove(user);
            }
        }
        if rooms.is_empty() {
            self.sockets.remove(connection_id);
        }
    }

    #[cfg(test)]
    pub(super) fn is_empty(&self) -> bool {
        self.sockets.is_empty() && self.users.is_empty()
    }
}

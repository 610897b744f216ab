//! Counts the presence subscriptions of each socket and each user, and enforces their limits.

use std::collections::{BTreeMap, BTreeSet};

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
}

impl Quota {
    /// Checks a subscription. `tracked` is the node's number of rooms, if the room is a new one.
    pub(super) fn check(
        &self,
        socket: &Socket,
        key: &Key,
        tracked: Option<usize>,
    ) -> Result<(), Refusal> {
        let of_socket = self.sockets.get(&socket.connection_id()).map(|it| &it.1);
        let of_socket = of_socket.filter(|rooms| !rooms.contains(&key.1));
        let of_user = self.users.get(&socket.user());
        let of_user = of_user.filter(|rooms| !rooms.contains_key(key));
        let of_guests = tracked.filter(|_| socket.identity().is_none());
        for (count, max, limit) in [
            (
                of_socket.map(BTreeSet::len),
                limits::PRESENCE_ROOMS_PER_SOCKET_MAX,
                "presence_rooms_per_socket",
            ),
            (
                of_user.map(BTreeMap::len),
                limits::PRESENCE_ROOMS_PER_USER_MAX,
                "presence_rooms_per_user",
            ),
            (
                of_guests,
                limits::PRESENCE_ROOMS_OF_GUESTS_MAX,
                "presence_rooms_for_guests",
            ),
            (
                tracked,
                limits::PRESENCE_ROOMS_MAX,
                "presence_rooms_per_node",
            ),
        ] {
            if count.is_some_and(|count| count >= max) {
                metrics::limits_reached(limit).increment(1);
                let message = format!("the limit of {max} {} is reached", limit.replace('_', " "));
                return Err(Refusal::new(Code::Overloaded, message));
            }
        }
        Ok(())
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

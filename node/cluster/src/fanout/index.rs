//! The room membership of this node's sockets, as of the fan-out's position.
//!
//! Only the fan-out uses the index, so it needs no lock. Members are stored in ordered maps, so
//! delivery order does not depend on hashing.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use roomcast_state::Event;
use roomcast_types::ids::{Incarnation, SocketId};

use crate::socket::LocalSocket;
use crate::socket::meta::{MetaView, SenderCache};

type Members = BTreeMap<SocketId, Member>;
/// A socket in one of an event's target rooms.
type Membership<'a> = (SocketId, &'a Member, &'a Arc<str>);

#[derive(Debug)]
struct Member {
    socket: Arc<LocalSocket>,
    sender: SenderCache,
}

impl Member {
    fn new(socket: &Arc<LocalSocket>) -> Self {
        let (socket, sender) = (Arc::clone(socket), SenderCache::default());
        Self { socket, sender }
    }
}

/// A socket that an event is addressed to.
pub(crate) struct Recipient<'a> {
    pub(crate) socket: &'a Arc<LocalSocket>,
    event: &'a Event,
    rooms: OwnRooms<'a>,
}

/// The target rooms that a recipient is in.
enum OwnRooms<'a> {
    /// The event has no target room.
    All,
    One(&'a str, &'a SenderCache),
    Listed(&'a [Membership<'a>]),
}

impl Recipient<'_> {
    /// The recipient's view of the event's metadata, if it has asked for metadata.
    pub(crate) fn view(&self) -> Option<MetaView> {
        match self.rooms {
            OwnRooms::All => MetaView::of(self.socket, self.event, Vec::new),
            OwnRooms::One(room, cache) => MetaView::cached(self.socket, room, cache),
            OwnRooms::Listed(own) => MetaView::of(self.socket, self.event, || {
                own.iter().map(|(.., room)| Arc::clone(room)).collect()
            }),
        }
    }
}

/// This node's sockets in one group, by id and by room.
#[derive(Debug, Default)]
pub(crate) struct Index {
    sockets: HashMap<SocketId, Entry>,
    namespaces: HashMap<Arc<str>, Rooms>,
    /// The number of sockets per incarnation of this node. The Raft log reports the end of every
    /// node's incarnations, and this avoids a scan of all sockets for those of other nodes.
    owners: BTreeMap<Incarnation, usize>,
}

#[derive(Debug)]
struct Entry {
    socket: Arc<LocalSocket>,
    rooms: Vec<Arc<str>>,
}

#[derive(Debug, Default)]
struct Rooms {
    everyone: Members,
    rooms: HashMap<Arc<str>, Members>,
}

impl Index {
    pub(crate) fn get(&self, id: SocketId) -> Option<&Arc<LocalSocket>> {
        self.sockets.get(&id).map(|entry| &entry.socket)
    }

    /// Like [`Self::get`], if `owner` owns the socket. Most effects are about other nodes' sockets.
    pub(crate) fn get_owned(&self, id: SocketId, owner: Incarnation) -> Option<&Arc<LocalSocket>> {
        self.owners.get(&owner)?;
        self.get(id).filter(|socket| socket.owner == owner)
    }

    /// The sorted ids of the sockets that `incarnation` owns.
    pub(crate) fn owned_by(&self, incarnation: Incarnation) -> Vec<SocketId> {
        if !self.owners.contains_key(&incarnation) {
            return Vec::new();
        }
        let owned = |entry: &&Entry| entry.socket.owner == incarnation;
        let mut ids: Vec<SocketId> = self
            .sockets
            .values()
            .filter(owned)
            .map(|entry| entry.socket.id)
            .collect();
        ids.sort_unstable();
        ids
    }

    /// The sockets that `incarnation` owns, in arbitrary order.
    pub(crate) fn sockets_of(&self, incarnation: Incarnation) -> Vec<Arc<LocalSocket>> {
        let sockets = self.sockets.values().map(|entry| &entry.socket);
        sockets
            .filter(|socket| socket.owner == incarnation)
            .cloned()
            .collect()
    }

    /// The sockets of an identity. This scans one namespace.
    pub(crate) fn of_user(&self, namespace: &str, identity: &str) -> Vec<Arc<LocalSocket>> {
        let rooms = self.namespaces.get(namespace).into_iter();
        rooms
            .flat_map(|rooms| rooms.everyone.values())
            .map(|member| &member.socket)
            .filter(|socket| socket.identity.as_deref() == Some(identity))
            .cloned()
            .collect()
    }

    pub(crate) fn insert(&mut self, socket: Arc<LocalSocket>) {
        debug_assert!(
            !self.sockets.contains_key(&socket.id),
            "a socket with the same id must be removed first"
        );
        let rooms = self
            .namespaces
            .entry(Arc::clone(&socket.namespace))
            .or_default();
        rooms.everyone.insert(socket.id, Member::new(&socket));
        *self.owners.entry(socket.owner).or_default() += 1;
        self.sockets.insert(
            socket.id,
            Entry {
                socket,
                rooms: Vec::new(),
            },
        );
    }

    /// Adds a socket to rooms. Its own room needs no entry. An unknown socket is ignored, because
    /// it gets its rooms when it is attached.
    pub(crate) fn join(&mut self, id: SocketId, rooms: &[Arc<str>]) {
        let Some(entry) = self.sockets.get_mut(&id) else {
            return;
        };
        let Some(namespace) = self.namespaces.get_mut(&entry.socket.namespace) else {
            return;
        };
        entry.socket.rooms_changed();
        for room in rooms.iter().filter(|room| **room != entry.socket.id_text) {
            let members = namespace.rooms.entry(Arc::clone(room)).or_default();
            if members.insert(id, Member::new(&entry.socket)).is_none() {
                entry.rooms.push(Arc::clone(room));
            }
        }
    }

    pub(crate) fn leave(&mut self, id: SocketId, rooms: &[Arc<str>]) {
        let Some(entry) = self.sockets.get_mut(&id) else {
            return;
        };
        entry.socket.rooms_changed();
        let mut left = Vec::from_iter(rooms);
        left.sort_unstable();
        entry
            .rooms
            .retain(|room| left.binary_search(&room).is_err());
        if let Some(namespace) = self.namespaces.get_mut(&entry.socket.namespace) {
            for room in rooms {
                namespace.drop_member(room, id);
            }
        }
    }

    pub(crate) fn remove(&mut self, id: SocketId) -> Option<Arc<LocalSocket>> {
        let entry = self.sockets.remove(&id)?;
        if let Some(count) = self.owners.get_mut(&entry.socket.owner) {
            *count -= 1;
            if *count == 0 {
                self.owners.remove(&entry.socket.owner);
            }
        }
        if let Some(namespace) = self.namespaces.get_mut(&entry.socket.namespace) {
            for room in &entry.rooms {
                namespace.drop_member(room, id);
            }
            namespace.everyone.remove(&id);
            if namespace.everyone.is_empty() {
                self.namespaces.remove(&entry.socket.namespace);
            }
        }
        Some(entry.socket)
    }

    pub(crate) fn drain(&mut self) -> Vec<Arc<LocalSocket>> {
        self.namespaces.clear();
        self.owners.clear();
        self.sockets
            .drain()
            .map(|(_, entry)| entry.socket)
            .collect()
    }

    /// Calls `deliver` once for each recipient of the event on this node.
    pub(crate) fn each_target(&self, event: &Event, mut deliver: impl FnMut(Recipient<'_>)) {
        let Some(namespace) = self.namespaces.get(&event.namespace) else {
            return;
        };
        // Resolve the excluded rooms once per event, not once per socket.
        let excepts = event.except.iter();
        let excepts: Vec<_> = excepts
            .map(|room| (namespace.rooms.get(room), SocketId::parse(room)))
            .collect();
        let excepted = |id: &SocketId| {
            excepts.iter().any(|(members, own)| {
                own.as_ref() == Some(id) || members.is_some_and(|members| members.contains_key(id))
            })
        };
        let mut visit = |id: &SocketId, member: &Member, rooms: OwnRooms<'_>| {
            if !excepted(id) {
                let socket = &member.socket;
                deliver(Recipient {
                    socket,
                    event,
                    rooms,
                });
            }
        };
        match event.rooms.as_slice() {
            [] => {
                for (id, member) in &namespace.everyone {
                    visit(id, member, OwnRooms::All);
                }
            }
            [room] if MetaView::is_cacheable(room) => {
                for (id, member) in namespace.rooms.get(room).into_iter().flatten() {
                    visit(id, member, OwnRooms::One(room, &member.sender));
                }
            }
            [room] => {
                for (id, member) in self.members(namespace, room) {
                    visit(id, member, OwnRooms::Listed(&[(*id, member, room)]));
                }
            }
            rooms => {
                // Only the target rooms are read, however many other rooms a recipient is in.
                let memberships = rooms.iter().flat_map(|room| {
                    let members = self.members(namespace, room);
                    members.map(move |(id, member)| (*id, member, room))
                });
                let mut memberships: Vec<Membership<'_>> = memberships.collect();
                memberships.sort_by_key(|(id, ..)| *id);
                for own in memberships.chunk_by(|one, next| one.0 == next.0) {
                    let (id, member, _) = &own[0];
                    visit(id, member, OwnRooms::Listed(own));
                }
            }
        }
    }

    /// The members of a room. A room named after a socket's id includes that socket.
    fn members<'a>(
        &'a self,
        namespace: &'a Rooms,
        room: &str,
    ) -> Box<dyn Iterator<Item = (&'a SocketId, &'a Member)> + 'a> {
        let own = SocketId::parse(room).and_then(|id| namespace.everyone.get_key_value(&id));
        match (namespace.rooms.get(room), own) {
            (Some(members), None) => Box::new(members.iter()),
            (Some(members), Some((id, member))) => {
                let others = members.iter().filter(move |(other, _)| *other != id);
                Box::new(std::iter::once((id, member)).chain(others))
            }
            (None, own) => Box::new(own.into_iter()),
        }
    }
}

impl Rooms {
    fn drop_member(&mut self, room: &Arc<str>, id: SocketId) {
        if let Some(members) = self.rooms.get_mut(room) {
            members.remove(&id);
            if members.is_empty() {
                self.rooms.remove(room);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use roomcast_types::ids::Position;

    use super::*;
    use crate::testing::{event, id, live};

    /// Sockets 1 to 4; 1 and 2 are in `a`, 2 and 3 in `b`.
    fn index() -> Index {
        let mut index = Index::default();
        for n in 1..=4 {
            index.insert(live(n).0);
        }
        for (n, room) in [(1, "a"), (2, "a"), (2, "b"), (3, "b")] {
            index.join(id(n), &[room.into()]);
        }
        index
    }

    fn targets(index: &Index, rooms: &[&str], except: &[&str]) -> Vec<u8> {
        let mut targets = Vec::new();
        index.each_target(&event(Position::ZERO, rooms, except), |recipient| {
            targets.push(recipient.socket.id.0[0]);
        });
        targets
    }

    #[test]
    fn an_event_goes_once_to_each_member_of_any_target_room_outside_every_except() {
        let index = index();
        let (own1, own3) = (id(1).to_string(), id(3).to_string());
        for (rooms, except, expected) in [
            (&[][..], &[][..], &[1, 2, 3, 4][..]),
            (&[], &["a"], &[3, 4]),
            (&[], &["a", "b"], &[4]),
            (&[], &[&own1], &[2, 3, 4]),
            (&["a"], &[], &[1, 2]),
            (&["a"], &["b"], &[1]),
            (&["a"], &[&own1], &[2]),
            (&["a", "b"], &[], &[1, 2, 3]),
            (&["a", "a"], &[], &[1, 2]),
            (&["a", "b"], &["a"], &[3]),
            (&["a", &own3], &[], &[1, 2, 3]),
            (&["a", &own1], &[], &[1, 2]),
            (&[&own3], &[], &[3]),
            (&[&own3], &["b"], &[]),
            (&["nobody"], &[], &[]),
            (&["a"], &["nobody"], &[1, 2]),
        ] {
            assert_eq!(
                targets(&index, rooms, except),
                expected,
                "{rooms:?} {except:?}"
            );
        }
    }

    #[test]
    fn a_socket_id_room_contains_that_socket_and_any_socket_that_joined_it() {
        let mut index = index();
        let own1 = id(1).to_string();
        index.join(id(4), &[own1.as_str().into()]);
        assert_eq!(targets(&index, &[&own1], &[]), [1, 4]);
        assert_eq!(targets(&index, &[], &[&own1]), [2, 3]);
        index.leave(id(4), &[own1.as_str().into()]);
        assert_eq!(targets(&index, &[&own1], &[]), [1]);
    }

    #[test]
    fn rooms_follow_joins_leaves_and_ends() {
        let mut index = index();
        index.join(id(9), &["a".into()]);
        index.join(id(1), &["a".into(), id(1).to_string().into()]);
        index.leave(id(1), &["a".into(), "b".into()]);
        assert_eq!(targets(&index, &["a"], &[]), [2]);
        let owner = index.get(id(2)).unwrap().owner;
        assert_eq!(index.owned_by(owner).len(), 4);
        assert!(index.owned_by(owner + 1).is_empty());
        assert!(index.remove(id(2)).is_some() && index.remove(id(2)).is_none());
        assert_eq!(index.owned_by(owner).len(), 3);
        assert_eq!(targets(&index, &["a"], &[]), [0; 0]);
        assert_eq!(targets(&index, &[], &[]), [1, 3, 4]);
        assert!(index.get(id(2)).is_none() && index.get(id(3)).is_some());
        index.insert(live(2).0);
        assert_eq!(
            targets(&index, &["b"], &[]),
            [3],
            "it comes back without rooms"
        );
        assert_eq!(index.drain().len(), 4);
        assert_eq!(targets(&index, &[], &[]), [0; 0]);
    }

    #[test]
    fn an_event_does_not_reach_sockets_of_another_namespace() {
        let index = index();
        let mut other = event(Position::ZERO, &[], &[]);
        other.namespace = "/other".into();
        index.each_target(&other, |recipient| {
            panic!("{} heard it", recipient.socket.id)
        });
    }
}

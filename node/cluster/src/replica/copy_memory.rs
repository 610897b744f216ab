//! Keeps a gateway's copies of its sessions and of the fences within the pool `connections`.
//!
//! The state's limit does not protect a gateway, because the members can have more memory.
//! Each namespace's copies therefore count in the pool. Only the growth of large sessions is
//! limited, so that new clients can still connect and join a few rooms.

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::Mutex;
use roomcast_platform::memory::{Pool, Reservation};
use roomcast_proto::command::op::Kind;
use roomcast_state::thin::{LocalState, copied_room_bytes};
use roomcast_types::ids::SocketId;
use roomcast_types::limits::{CONNECTIONS_RESERVE_DIVISOR, is_in_connections_reserve};

/// A copy of this size may always grow. It has about eight rooms with short names, and adds less
/// than half to the cost of its connection.
const SMALL_COPY_BYTES: usize = 4 * 1024;

/// The gateway has no memory for an operation's growth.
#[derive(Debug)]
pub(crate) struct NoMemory;

/// The memory of one group's copies.
#[derive(Debug)]
pub(crate) struct CopyMemory {
    pool: Arc<Pool>,
    by_namespace: Mutex<HashMap<Arc<str>, Reservation>>,
    fences: Mutex<Reservation>,
}

impl CopyMemory {
    pub(crate) fn new(pool: &Arc<Pool>) -> Self {
        Self {
            pool: Arc::clone(pool),
            by_namespace: Mutex::default(),
            fences: Mutex::new(pool.charge("fences", 0)),
        }
    }

    /// Charges the copies after a page. `is_start` means that the page has discarded all of them.
    pub(super) fn follow(&self, state: &mut LocalState, is_start: bool) {
        self.fences.lock().resize(state.fences().bytes() as usize);
        let mut held = self.by_namespace.lock();
        if is_start {
            held.clear();
        }
        for (namespace, bytes) in state.take_resized_namespaces() {
            if bytes == 0 {
                held.remove(&namespace);
            } else if let Some(memory) = held.get_mut(&namespace) {
                memory.resize(bytes);
            } else {
                let memory = self.pool.charge(&namespace, bytes);
                held.insert(namespace, memory);
            }
        }
        let is_short = is_in_connections_reserve(self.pool.free(), self.pool.capacity());
        state.limit_away_copies(is_short.then_some(SMALL_COPY_BYTES));
    }

    /// Reserves what an operation adds to a large copy. Hold the result until it is applied.
    pub(super) fn reserve(
        &self,
        state: &LocalState,
        kind: &Kind,
    ) -> Result<Option<Reservation>, NoMemory> {
        let Some((namespace, held, added)) = growth(state, kind) else {
            return Ok(None);
        };
        if held + added <= SMALL_COPY_BYTES {
            return Ok(None);
        }
        let reserve = self.pool.capacity() / CONNECTIONS_RESERVE_DIVISOR;
        let free = self.pool.free().saturating_sub(reserve);
        let memory = self.pool.try_reserve_measured(free, namespace, added);
        memory.map(Some).ok_or(NoMemory)
    }

    /// Whether half of the reserve for new connections is gone. A gateway cannot reject the joins
    /// that other nodes submit, so these can take it.
    pub(super) fn is_overfull(&self) -> bool {
        self.pool.free() < self.pool.capacity() / CONNECTIONS_RESERVE_DIVISOR / 2
    }
}

pub(super) fn is_large(state: &LocalState, socket: &SocketId) -> bool {
    let copy = state.copy_size(socket);
    copy.is_some_and(|(_, bytes)| bytes > SMALL_COPY_BYTES)
}

/// Whether an operation can add rooms to a copy.
pub(super) fn may_grow(kind: &Kind) -> bool {
    matches!(kind, Kind::Connect(_) | Kind::Resume(_) | Kind::Join(_))
}

/// The namespace of an operation's copy, the bytes of that copy, and the bytes that it gains.
fn growth<'a>(state: &'a LocalState, kind: &'a Kind) -> Option<(&'a str, usize, usize)> {
    let bytes_of = |rooms: &[String]| rooms.iter().map(|room| copied_room_bytes(room)).sum();
    match kind {
        Kind::Connect(connect) => Some((&connect.namespace, 0, bytes_of(&connect.rooms))),
        // Only a member knows the size of the session.
        Kind::Resume(resume) => {
            let namespace = &resume.namespace;
            Some((namespace, 0, state.average_copy_bytes(namespace)))
        }
        Kind::Join(join) => {
            let id = SocketId(join.socket.as_ref()?.id.as_ref().try_into().ok()?);
            let (copy, held) = state.copy_size(&id)?;
            let new = join.rooms.iter().filter(|room| !copy.is_in(room));
            let added = new.map(|room| copied_room_bytes(room)).sum();
            (added > 0).then_some((&copy.namespace, held, added))
        }
        _ => None,
    }
}

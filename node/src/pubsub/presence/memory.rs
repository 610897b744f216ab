//! Charges the memory of a watched room to its namespace.
//!
//! The memory counts in the pool `connections`. Presence has its own limit within that pool, so
//! rooms that grow cannot keep other customers from connecting.

use std::sync::Arc;

use roomcast_platform::memory::{Pool, Reservation};
use roomcast_types::limits;

use crate::socketio::Io;

/// A new subscription must leave this part of its namespace's bytes available, so that the rooms
/// that are already watched can still grow.
const GROWTH_DIVISOR: usize = 8;

/// The memory of one room.
#[derive(Debug)]
pub(super) struct RoomMemory {
    presence: Arc<Pool>,
    connections: Arc<Pool>,
    /// The same amount of each.
    held: [Reservation; 2],
}

impl RoomMemory {
    /// Reserves the memory of an empty room, if it fits.
    pub(super) fn reserve(presence: &Arc<Pool>, io: &Io) -> Option<Self> {
        let connections = io.connections_pool();
        let mut memory = Self {
            held: [presence, connections].map(|pool| pool.charge(io.namespace(), 0)),
            presence: Arc::clone(presence),
            connections: Arc::clone(connections),
        };
        memory.admit(limits::PRESENCE_ROOM_BYTES).then_some(memory)
    }

    /// The limiter of all rooms.
    pub(super) fn pool(&self) -> &Arc<Pool> {
        &self.presence
    }

    /// Grows to `bytes` for a new subscription. Returns false if that does not fit.
    pub(super) fn admit(&mut self, bytes: usize) -> bool {
        let namespace = self.held[0].owner();
        let growth = bytes.saturating_sub(self.held[0].amount());
        let headroom = self.presence.held_by(namespace) / GROWTH_DIVISOR;
        let (pool, free) = (&self.connections, self.connections.free());
        let shared = free / limits::connection_share_divisor(free, pool.capacity());
        let is_admitted = (self.presence.try_reserve(namespace, growth + headroom)).is_some()
            && (pool.try_reserve_measured(shared, namespace, growth)).is_some();
        if is_admitted {
            self.set(bytes);
        }
        is_admitted
    }

    /// Follows a change of the room. Returns false if the room has outgrown its namespace's share.
    pub(super) fn resize(&mut self, bytes: usize) -> bool {
        let namespace = self.held[0].owner();
        let growth = bytes.saturating_sub(self.held[0].amount());
        let fits = growth == 0 || self.presence.try_reserve(namespace, growth).is_some();
        if fits {
            self.set(bytes);
        }
        fits
    }

    /// Sets the amount without a check.
    pub(super) fn set(&mut self, bytes: usize) {
        self.held.iter_mut().for_each(|held| held.resize(bytes));
    }
}

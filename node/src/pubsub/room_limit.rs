//! Enforces `rooms_per_namespace`, and keeps one user from using all of it.
//!
//! The first half of the limit is open to every user. A room that a user creates in the second half
//! counts against that user's share on this node until the room is gone.

use std::collections::VecDeque;
use std::sync::Arc;

use parking_lot::Mutex;
use roomcast_base::metrics;
use roomcast_base::shares::{Charge, Shares, User};
use roomcast_core::limits;
use tokio::time::Instant;

use super::floods::SHARE_DIVISOR;
use super::reply::{Code, Refusal};
use super::request;
use crate::socketio::{Event, Socket};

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

    /// Checks a `join` or a `publish`. The event is parsed only if the namespace is half full.
    pub(super) fn check(&self, socket: &Socket, event: &Event) -> Result<(), Refusal> {
        let (count, max) = (socket.room_count(), self.max);
        if count < max / 2 {
            return Ok(());
        }
        let mut new = request::rooms_named(event);
        // A request with more rooms is rejected later.
        new.truncate(roomcast_state::TARGETS_MAX);
        new.retain(|room| !socket.is_room(room));
        if new.is_empty() {
            return Ok(());
        }
        request::check_lengths(socket, &new)?;
        self.release_gone(socket, CHECKS_PER_REQUEST + 2 * new.len());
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
                pending_until: Instant::now() + limits::OPERATION_DEADLINE,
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

    fn release_gone(&self, socket: &Socket, checks: usize) {
        let (mut charged, now) = (self.charged.lock(), Instant::now());
        for _ in 0..checks.min(charged.len()) {
            let Some(mut room) = charged.pop_front() else {
                return;
            };
            let group = socket.adapter.group_of(&room.namespace);
            let exists = group.with_state(|state| state.is_room(&room.namespace, &room.name));
            if exists {
                room.pending_until = now;
            }
            if exists || now < room.pending_until {
                charged.push_back(room);
            }
        }
    }
}

//! Names a subscription's rooms in the CONNECT, so that the first session starts in them.
//!
//! Later sessions need a replay, which only `join` offers.

use std::collections::BTreeSet;

use bytes::Bytes;
use serde_json::{Map, Value};

use crate::resume::SessionNumber;
use crate::socket_core::state::SocketCore;

/// The node's limit. With more rooms, the CONNECT names none.
const ROOMS_MAX: usize = 1000;
/// A CONNECT names no rooms if it would be larger. A node's handlers get at most 16 KiB of `auth`.
const CONNECT_BYTES_MAX: usize = 8 << 10;

/// The rooms in which a session has started.
pub(crate) struct Grant {
    pub(super) session: SessionNumber,
    /// Includes the rooms that the server has chosen.
    pub(crate) rooms: BTreeSet<String>,
    /// The equivalent of the offset in a join's acknowledgement.
    pub(crate) offset: String,
}

/// A socket's request for rooms, and its result.
#[derive(Default)]
pub(super) struct FirstRooms {
    wanted: Vec<String>,
    pub(super) grant: Option<Grant>,
}

impl FirstRooms {
    /// Encodes a CONNECT, with the rooms if they fit.
    pub(super) fn connect(
        &self,
        auth: &Map<String, Value>,
        max_payload: usize,
        encode: impl Fn(&Map<String, Value>) -> Bytes,
    ) -> Bytes {
        let with_rooms = (1..=ROOMS_MAX).contains(&self.wanted.len()).then(|| {
            let mut auth = auth.clone();
            auth.insert("roomcast:join".to_owned(), self.wanted.clone().into());
            encode(&auth)
        });
        let with_rooms = with_rooms.filter(|it| it.len() <= max_payload.min(CONNECT_BYTES_MAX));
        with_rooms.unwrap_or_else(|| encode(auth))
    }

    /// Names no rooms in later connects.
    pub(super) fn stop(&mut self) {
        self.wanted = Vec::new();
    }
}

impl SocketCore {
    /// Names the rooms in every CONNECT from now until the first one succeeds.
    pub(crate) fn name_rooms(&self, rooms: Vec<String>) {
        let mut state = self.lock();
        if state.connection == 0 {
            state.first_rooms.wanted = rooms;
        }
    }

    /// Returns the rooms in which `session` has started, at most once.
    pub(crate) fn take_grant(&self, session: SessionNumber) -> Option<Grant> {
        let grant = &mut self.lock().first_rooms.grant;
        grant.take_if(|it| it.session == session)
    }
}

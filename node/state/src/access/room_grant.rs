//! The permissions that a session has in one room through a room token.

use std::sync::Arc;

use super::token::Token;
use crate::footprint;
use crate::format::wire_struct;

/// What a room token allows. A session has at most one grant for each room that it is in.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RoomGrant {
    /// The room.
    pub room: Arc<str>,
    /// [`Self::rights`] and, after a line break, [`Self::terms`]. Apply interprets neither.
    pub permissions: Arc<str>,
    /// The Unix second from which the grant no longer holds.
    pub expires_s: u64,
    pub(crate) token: Token,
}

impl RoomGrant {
    /// Returns the names of the permissions.
    #[must_use]
    pub fn rights(&self) -> &str {
        self.permissions.lines().next().unwrap_or_default()
    }

    /// Returns the token's limits and its signing key, in the node's own encoding.
    #[must_use]
    pub fn terms(&self) -> &str {
        (self.permissions.split_once('\n')).map_or("", |(_, terms)| terms)
    }

    /// The memory that the grant counts for. A stored grant may have no terms.
    pub(crate) fn footprint(&self) -> u64 {
        footprint::detail(&self.room)
            + footprint::detail(&self.token.id)
            + self.terms().len() as u64
    }
}

wire_struct! { RoomGrant { room, permissions, expires_s, token } }

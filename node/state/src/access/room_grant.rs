//! The permissions that a session has in one room through a room token.

use std::sync::Arc;

use super::token::Token;
use crate::format::wire_struct;

/// What a room token allows. A session has at most one grant for each room that it is in.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RoomGrant {
    /// The room.
    pub room: Arc<str>,
    /// Names of permissions. Apply does not interpret them.
    pub permissions: Arc<str>,
    /// The Unix second from which the grant no longer holds.
    pub expires_s: u64,
    pub(crate) token: Token,
}

wire_struct! { RoomGrant { room, permissions, expires_s, token } }

//! The permissions that a session has in one room through a room token.

use std::sync::Arc;

use super::token::Token;
use crate::format::{SnapshotError, ValueReader, ValueWriter, Wire};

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

impl Wire for RoomGrant {
    fn put(&self, out: &mut ValueWriter) {
        out.text(&self.room);
        out.text(&self.permissions);
        out.int(self.expires_s);
        out.int(self.token.issued_s);
        out.text(&self.token.id);
    }

    fn get(from: &mut ValueReader<'_>) -> Result<Self, SnapshotError> {
        Ok(Self {
            room: from.text()?,
            permissions: from.text()?,
            expires_s: from.int()?,
            token: Token {
                issued_s: from.int()?,
                id: from.text()?,
            },
        })
    }
}

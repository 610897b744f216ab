//! What a handler decides about a client beyond admitting it: the rooms that it is put into, and
//! those that it may stay in.

use std::sync::Arc;

use super::handler::Admission;
use crate::auth::jwt::Claims;
use roomcast_core::ids::SocketId;

/// What the node has established about a connecting client. Passed to [`Handler::decide_with`].
#[derive(Debug, Clone, Copy, Default)]
pub struct Known<'a> {
    /// The claims of the client's verified token. `None` for a guest, or if the node does not check
    /// tokens.
    pub claims: Option<&'a Claims>,
    /// The ID that the client's socket is expected to get.
    pub socket: Option<SocketId>,
}

/// The result of admitting a client: who it is, and which rooms it is in.
///
/// Start from `Decision::default()` or convert an [`Admission`] with `into()`, and then set the
/// fields that you need.
#[derive(Debug, Clone, Default)]
pub struct Decision {
    /// The client's identity, data and recovery mode.
    pub admission: Admission,
    /// The rooms that a new session starts in.
    pub rooms: Vec<String>,
    /// The rooms that a recovered session may stay in, or `None` for all.
    ///
    /// The session leaves its other rooms as part of the recovery, and gets no further events from
    /// them. Rooms that the server joined it to are kept.
    pub may_stay: Option<RoomSet>,
    /// The backend that made the decision.
    pub(crate) served_by: Option<ServedBy>,
}

/// The backend that a socket is bound to. It is stored with the connection, and moves with it to
/// another node.
#[derive(Debug, Clone)]
pub(crate) struct ServedBy {
    /// The ID of the backend's stream.
    pub(crate) backend: Arc<str>,
    /// The socket ID under which the backend admitted the client. `None` after the backend has been
    /// told that the socket is connected.
    pub(crate) admitted: Option<SocketId>,
}

/// A set of rooms, given by exact names and by prefixes.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct RoomSet {
    /// Exact room names.
    pub names: Vec<String>,
    /// Prefixes. Every room whose name starts with one of them is in the set.
    pub beginnings: Vec<String>,
}

impl From<Admission> for Decision {
    fn from(admission: Admission) -> Self {
        Self {
            admission,
            ..Self::default()
        }
    }
}

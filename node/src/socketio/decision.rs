//! What a handler decides about a client beyond admitting it: the rooms that it is put into, and
//! those that it may stay in.

use std::sync::Arc;

use super::handler::Admission;
use crate::auth::jwt::Claims;
use roomcast_core::ids::SocketId;

/// What the node knows of a client that connects, beside what that says itself.
#[derive(Debug, Clone, Copy, Default)]
pub struct Known<'a> {
    /// What its token says, if it was checked.
    pub claims: Option<&'a Claims>,
    /// The id that its socket will have, as far as this node can tell.
    pub socket: Option<SocketId>,
}

/// What a handler decides about a client.
#[derive(Debug, Clone, Default)]
pub struct Decision {
    /// Who it is.
    pub admission: Admission,
    /// Rooms that a new session is in from its first moment.
    pub rooms: Vec<String>,
    /// What a session that is resumed may stay in; `None`: everything. It leaves other rooms in the
    /// same step, and gets nothing more of them; those into which the server put it are kept.
    pub may_stay: Option<RoomSet>,
    /// The program outside that has decided.
    pub(crate) served_by: Option<ServedBy>,
}

/// The program outside that a socket is bound to: kept beside its connection, and taken along when
/// that moves.
#[derive(Debug, Clone)]
pub(crate) struct ServedBy {
    /// By the id of its stream.
    pub(crate) backend: Arc<str>,
    /// The id under which it has let the client in; `None` once it knows that the socket is there.
    pub(crate) admitted: Option<SocketId>,
}

/// Rooms by their names.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct RoomSet {
    /// These.
    pub names: Vec<String>,
    /// Every room whose name begins so.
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

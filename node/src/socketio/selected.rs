//! Operations on many sockets at once, on any node.
//!
//! Each applies to all sessions that are in the target rooms at its log position, including
//! disconnected ones.

use bytes::Bytes;
use roomcast_proto::command::{
    DisconnectSockets, Selector, SetData, SocketsJoin, SocketsLeave, op::Kind,
};
use serde::Serialize;

use super::broadcast::Broadcast;
use super::io::Io;
use super::operation::{Operation, OperationError};
use super::socket::Socket;
use super::target::{Origin, Rooms};
use roomcast_core::ids::SocketId;

impl Broadcast {
    /// Makes the selected sockets join rooms. When the operation completes, it is committed and
    /// applied on this node.
    ///
    /// It is atomic. It fails with `Invalid` if any socket would be in too many rooms, or if more
    /// than 100,000 memberships would change.
    pub fn sockets_join(self, rooms: impl Rooms) -> Operation {
        let rooms = rooms.into_names();
        self.select(|sockets| Kind::SocketsJoin(SocketsJoin { sockets, rooms }))
    }

    /// Makes the selected sockets leave rooms.
    ///
    /// It fails with `Invalid` if one of the rooms is a socket's private room, or if more than
    /// 100,000 memberships would change.
    pub fn sockets_leave(self, rooms: impl Rooms) -> Operation {
        let rooms = rooms.into_names();
        self.select(|sockets| Kind::SocketsLeave(SocketsLeave { sockets, rooms }))
    }

    /// Ends the sessions of the selected sockets, at most 100,000. With `close`, also closes their
    /// connections.
    ///
    /// Selected sessions that are already disconnected can no longer be recovered. Each disconnect
    /// handler runs once, on the socket's node.
    pub fn disconnect_sockets(self, close: bool) -> Operation {
        self.select(|sockets| Kind::DisconnectSockets(DisconnectSockets { sockets, close }))
    }

    fn select(self, kind: impl FnOnce(Option<Selector>) -> Kind) -> Operation {
        let Self { origin, target, .. } = self;
        let selector = Selector {
            namespace: origin.namespace.to_string(),
            rooms: target.rooms,
            except: target.except,
        };
        Operation::new(origin.group, origin.socket, kind(Some(selector)))
    }
}

impl Io {
    /// Makes every socket of the namespace join rooms. See [`Broadcast::sockets_join`].
    pub fn sockets_join(&self, rooms: impl Rooms) -> Operation {
        self.everyone().sockets_join(rooms)
    }

    /// Makes every socket of the namespace leave rooms. See [`Broadcast::sockets_leave`].
    pub fn sockets_leave(&self, rooms: impl Rooms) -> Operation {
        self.everyone().sockets_leave(rooms)
    }

    /// Ends every session of the namespace. See [`Broadcast::disconnect_sockets`].
    pub fn disconnect_sockets(&self, close: bool) -> Operation {
        self.everyone().disconnect_sockets(close)
    }

    /// Replaces the data that member lists show for a socket. The limit is 4,096 bytes of JSON.
    ///
    /// It fails with `Gone` if the socket is neither connected nor recoverable.
    pub fn set_data(&self, socket: SocketId, data: impl Serialize) -> Operation {
        set_data(self.everyone().origin, socket, &data)
    }

    /// Like [`Io::set_data`], but takes JSON text, which is not validated. Empty text removes the
    /// data.
    pub(crate) fn set_data_raw(&self, socket: SocketId, data: Bytes) -> Operation {
        set_data_raw(self.everyone().origin, socket, data)
    }
}

impl Socket {
    /// Replaces the data that member lists show for this socket. See [`Io::set_data`].
    pub fn set_data(&self, data: impl Serialize) -> Operation {
        set_data(self.own().origin, self.local.id, &data)
    }
}

fn set_data(origin: Origin, socket: SocketId, data: &impl Serialize) -> Operation {
    match serde_json::to_vec(data) {
        Ok(data) => set_data_raw(origin, socket, data.into()),
        Err(_) => Operation::refused(origin.group, OperationError::Arguments),
    }
}

fn set_data_raw(origin: Origin, socket: SocketId, data: Bytes) -> Operation {
    let set = SetData {
        namespace: origin.namespace.to_string(),
        socket_id: socket.0.to_vec().into(),
        data,
    };
    Operation::new(origin.group, origin.socket, Kind::SetData(set))
}

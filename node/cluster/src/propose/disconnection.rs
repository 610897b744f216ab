//! Builds the operation that records that a socket has left its node.

use roomcast_proto::command::{Away, Disconnect, SocketRef, op::Kind};

use crate::socket::LocalSocket;

/// Why a socket leaves its node.
#[derive(Debug, Clone)]
pub enum Disconnection {
    /// The connection was lost. The session remains and can be resumed.
    Away,
    /// Its client has left. The session ends, unless it is a durable subscriber's.
    ByClient { reason: &'static str },
    /// The server has disconnected it. The session ends.
    ByServer { reason: &'static str },
}

impl Disconnection {
    pub(crate) fn operation(&self, socket: &LocalSocket) -> Kind {
        let socket = Some(socket_ref(socket));
        match self {
            Self::Away => Kind::Away(Away { socket }),
            Self::ByClient { reason } | Self::ByServer { reason } => Kind::Disconnect(Disconnect {
                socket,
                reason: (*reason).to_owned(),
                by_client: matches!(self, Self::ByClient { .. }),
            }),
        }
    }
}

/// The reference by which operations identify a socket of this node.
pub fn socket_ref(socket: &LocalSocket) -> SocketRef {
    SocketRef {
        id: socket.id.0.to_vec().into(),
        generation: socket.generation,
    }
}

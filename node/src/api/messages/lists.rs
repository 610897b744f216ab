//! Converts sockets and room members to protobuf.

use roomcast_proto::api;
use roomcast_proto::socketio::plain;
use roomcast_state::Member;
use roomcast_state::queries::ListedSocket;

use super::event::text;

/// Converts a socket of any node.
pub(crate) fn remote_socket(socket: &ListedSocket) -> api::RemoteSocket {
    let session = &socket.session;
    api::RemoteSocket {
        id: session.id.to_string(),
        identity: session.identity.as_deref().map(str::to_owned),
        data: plain::compact(&session.data).map_or_else(String::new, |data| data.to_string()),
        rooms: session.rooms().map(ToString::to_string).collect(),
        connected: socket.connected,
    }
}

/// Converts a room member.
pub(crate) fn member(member: &Member) -> api::members_response::Member {
    api::members_response::Member {
        id: member.id.to_string(),
        away: !member.connected,
        since: member.since_ms,
        identity: member.identity.as_deref().map(str::to_owned),
        data: text(&member.data),
    }
}

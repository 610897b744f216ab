//! Operations on sockets of any node.

use bytes::Bytes;
use roomcast_proto::api::{
    DisconnectSocketsRequest, OperationResponse, RenewTokensRequest, RenewTokensResponse,
    SetDataRequest, SocketsJoinRequest, SocketsLeaveRequest, Target,
};

use super::{Operations, to_refusal};
use crate::api::messages;
use crate::socketio::{Broadcast, Io, Operation, OperationError, Refusal, replay_request};

/// The reason why the state machine rejects a join that passed validation here.
const JOIN_INVALID: &str =
    "a socket would be in too many rooms, or more than 100,000 memberships would change";
/// The reason why the state machine rejects a leave that passed validation here.
const LEAVE_INVALID: &str =
    "a socket cannot leave its own room, or more than 100,000 memberships would change";
/// The reason why the state machine rejects a disconnect that passed validation here.
const DISCONNECT_INVALID: &str = "more than 100,000 sessions would end";

impl Operations {
    /// Adds the target's sockets to rooms.
    pub(crate) async fn sockets_join(
        &self,
        request: SocketsJoinRequest,
    ) -> Result<OperationResponse, Refusal> {
        let (io, sockets) = self.selected(request.namespace, request.target)?;
        let rooms = messages::names(request.rooms)?;
        io.check_room_names(&rooms)?;
        let replay = replay_request(request.after.as_deref())?;
        done(
            &io,
            sockets.sockets_join(rooms).replaying(replay),
            JOIN_INVALID,
        )
        .await
    }

    /// Removes the target's sockets from rooms.
    pub(crate) async fn sockets_leave(
        &self,
        request: SocketsLeaveRequest,
    ) -> Result<OperationResponse, Refusal> {
        let (io, sockets) = self.selected(request.namespace, request.target)?;
        let rooms = messages::names(request.rooms)?;
        io.check_room_names(&rooms)?;
        done(&io, sockets.sockets_leave(rooms), LEAVE_INVALID).await
    }

    /// Disconnects the target's sockets and ends their sessions.
    pub(crate) async fn disconnect_sockets(
        &self,
        request: DisconnectSocketsRequest,
    ) -> Result<OperationResponse, Refusal> {
        let (io, sockets) = self.selected(request.namespace, request.target)?;
        let close = request.close && self.caller.may_close_connections();
        let operation = sockets.disconnect_sockets(close);
        done(&io, operation, DISCONNECT_INVALID).await
    }

    /// Replaces a socket's data. Fails with `not_found` if the socket does not exist.
    pub(crate) async fn set_data(
        &self,
        request: SetDataRequest,
    ) -> Result<OperationResponse, Refusal> {
        let io = self.io(request.namespace)?;
        let socket = messages::socket_id("socket", &request.socket)?;
        let data = messages::data(request.data)?;
        let operation = io.set_data_raw(socket, Bytes::from(data));
        match operation.start_with_causes().await? {
            Ok(done) => Ok(OperationResponse {
                offset: done.offset.to_string(),
                complete: None,
            }),
            Err(OperationError::Gone) => Err(messages::not_found("there is no such socket")),
            Err(error) => Err(to_refusal(&io, error, "data is too long")),
        }
    }

    /// Asks the connected clients of one identity to renew their tokens.
    pub(crate) async fn renew_tokens(
        &self,
        request: RenewTokensRequest,
    ) -> Result<RenewTokensResponse, Refusal> {
        let io = self.io(request.namespace)?;
        io.check_writable()?;
        io.request_token_renewal(&request.identity).await?;
        Ok(RenewTokensResponse {})
    }

    fn selected(
        &self,
        namespace: String,
        target: Option<Target>,
    ) -> Result<(Io, Broadcast), Refusal> {
        let io = self.io(namespace)?;
        let target = messages::target(target)?;
        io.check_target(&target)?;
        let sockets = io.publish(target);
        Ok((io, sockets))
    }
}

async fn done(
    io: &Io,
    operation: Operation,
    invalid: &'static str,
) -> Result<OperationResponse, Refusal> {
    match operation.start_with_causes().await? {
        Ok(done) => Ok(OperationResponse {
            complete: done.joined.map(|joined| joined.complete),
            offset: done.offset.to_string(),
        }),
        Err(error) => Err(to_refusal(io, error, invalid)),
    }
}

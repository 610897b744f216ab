//! Joins that first replay the events of their rooms after an offset.

use roomcast_cluster::Joined;
use roomcast_proto::command;
use roomcast_proto::offset::{Offset, ResumeOffset};

use crate::socketio::emit::target::Rooms;
use crate::socketio::operation::OperationError;
use crate::socketio::refusal::Refusal;
use crate::socketio::socket::Socket;

impl Socket {
    /// Joins rooms. The socket first gets their retained events after `after`, and then live ones.
    ///
    /// A join after a leave replays the events again. If events are missing, the client gets the
    /// event `roomcast:gap` before the replay.
    ///
    /// # Errors
    /// As for [`Socket::join`].
    pub async fn join_after(
        &self,
        rooms: impl Rooms,
        after: Offset,
    ) -> Result<Joined, OperationError> {
        let request = command::ReplayRequest {
            after: Some(command::Offset::of(after)),
            last: 0,
        };
        let done = self.join(rooms).replaying(Some(request)).start().await?;
        done.joined.ok_or(OperationError::UnknownOutcome)
    }
}

/// Parses the option `after`. An empty text means that the client has no starting point yet.
pub(crate) fn replay_request(
    after: Option<&str>,
) -> Result<Option<command::ReplayRequest>, Refusal> {
    let Some(text) = after else { return Ok(None) };
    let after = (!text.is_empty())
        .then(|| text.parse::<ResumeOffset>())
        .transpose();
    let after = after.map_err(|_| Refusal::invalid("after is not a valid offset"))?;
    let after = after.map(|after| command::Offset::of(after.event()));
    Ok(Some(command::ReplayRequest { after, last: 0 }))
}

/// Splits an offset into the two fields that a command has for it.
pub(crate) fn to_command(at: ResumeOffset) -> (command::Offset, Option<command::Position>) {
    let replayed = at
        .replayed
        .map(|(index, op)| command::Position { index, op });
    (command::Offset::of(at.offset), replayed)
}

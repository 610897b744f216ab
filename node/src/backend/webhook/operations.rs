//! Runs the operations in a webhook response, in order.

use bytes::Bytes;
use roomcast_proto::api;

use super::message::{Emit, EventError, EventResponse, SocketOperation};
use crate::api::messages;
use crate::socketio::{
    Broadcast, EventClass, Operation, OperationError, Refusal, Socket, Target, UnloggedClass,
    error_ack, replay_request,
};

/// Runs the operations and waits until they are applied. Returns the acknowledgement as a JSON
/// array, if there is one.
pub(super) async fn run_and_ack(
    socket: &Socket,
    event_response: EventResponse,
) -> Result<Option<Bytes>, Refusal> {
    run(socket, event_response.operations).await?;
    if let Some(EventError { code, message }) = event_response.error {
        roomcast_platform::metrics::refusals("application").increment(1);
        return Ok(Some(error_ack(&code, &message)));
    }
    Ok(event_response.answer.map(|args| args.0))
}

/// Submits all operations in order, then waits for each. Returns the first error.
///
/// After an invalid operation, only the operations that withdraw access still run.
pub(super) async fn run(socket: &Socket, operations: Vec<SocketOperation>) -> Result<(), Refusal> {
    let is_expelled = socket.is_expelled().await;
    let mut issued = Vec::new();
    let mut end = None;
    let mut validity = Ok(());
    for act in operations {
        let mut repetition = None;
        let operation = match act {
            SocketOperation::Leave(rooms) => Ok(Some(socket.leave(rooms))),
            SocketOperation::Disconnect(close) => {
                end = Some(close);
                break;
            }
            _ if validity.is_err() => continue,
            SocketOperation::Join(rooms, after) => (socket.io().check_room_names(&rooms))
                .and_then(|()| replay_request(after.as_deref()))
                .map(|replay| Some(socket.join(rooms).replaying(replay))),
            SocketOperation::SetData(data) => Ok(Some(socket.set_data(data))),
            // The log would reject a logged event, but a volatile one bypasses it.
            SocketOperation::Emit(_) if is_expelled => continue,
            SocketOperation::Emit(emit) => prepare(socket, emit).and_then(|emit| {
                repetition = Some(emit.clone());
                emit.start()
            }),
            SocketOperation::Acknowledge(text) => messages::resume_offset("acknowledge", &text)
                .map(|offset| Some(socket.acknowledge_through(offset))),
            SocketOperation::Nothing => continue,
        };
        match operation {
            Ok(operation) => {
                issued.extend(operation.map(|it| (it.start_checking_memory(), repetition)))
            }
            Err(refusal) => validity = Err(refusal),
        }
    }
    let mut outcome = Ok(());
    for (operation, repetition) in issued {
        let mut done = operation.await;
        // The application has done its work, so the rooms must hear of it even without the sender.
        if matches!(done, Ok(Err(OperationError::Gone)))
            && let Some(mut emit) = repetition
            && !socket.is_expelled().await
        {
            emit.broadcast = emit.broadcast.after_end_of(socket);
            if let Some(operation) = emit.start()? {
                done = operation.start_checking_memory().await;
            }
        }
        let done = done.and_then(|result| result.map_err(|error| socket.io().refusal(error)));
        outcome = outcome.and(done.map(drop));
    }
    if let Some(close) = end {
        socket.disconnect(close);
    }
    outcome.and(validity)
}

#[derive(Clone)]
struct PreparedEmit {
    broadcast: Broadcast,
    class: EventClass,
    event: Bytes,
    attachments: Vec<Bytes>,
}

impl PreparedEmit {
    /// Returns `None` for an unlogged event, which has then been sent.
    fn start(self) -> Result<Option<Operation>, Refusal> {
        Ok((self.broadcast).emit_as(self.class, self.event, self.attachments)?)
    }
}

fn prepare(socket: &Socket, emit: Emit) -> Result<PreparedEmit, Refusal> {
    let target = match (emit.all, emit.rooms, emit.except) {
        (false, None, None) => Target::to(socket.id()),
        (all, rooms, except) => Target {
            rooms: messages::audience(all, rooms.unwrap_or_default())?,
            except: except.unwrap_or_default(),
        },
    };
    socket.io().check_target(&target)?;
    messages::check_key(emit.key.as_deref())?;
    let event = messages::payload(Some(api::Event {
        name: emit.event,
        args: String::from_utf8_lossy(&emit.args.0).into_owned(),
        attachments: emit.attachments,
    }))?;
    if emit.volatile {
        socket.io().check_writable()?;
    }
    let class = match emit.volatile {
        true => EventClass::Unlogged(UnloggedClass::Volatile),
        false => EventClass::Logged,
    };
    Ok(PreparedEmit {
        broadcast: socket.publish(target).key(emit.key),
        class,
        event: event.json,
        attachments: event.attachments,
    })
}

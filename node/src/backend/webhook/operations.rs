//! Runs the operations in a webhook response, in order.

use bytes::Bytes;
use roomcast_proto::api;

use super::message::{Emit, EventError, EventResponse, SocketOperation};
use crate::api::messages;
use crate::socketio::{
    EventClass, Operation, Refusal, Socket, Target, UnloggedClass, error_ack, replay_request,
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
            SocketOperation::Emit(emit) => start_emit(socket, emit),
            SocketOperation::Acknowledge(text) => messages::resume_offset("acknowledge", &text)
                .map(|offset| Some(socket.acknowledge_through(offset))),
            SocketOperation::Nothing => continue,
        };
        match operation {
            Ok(operation) => issued.extend(operation.map(Operation::start_with_causes)),
            Err(refusal) => validity = Err(refusal),
        }
    }
    let mut outcome = Ok(());
    for operation in issued {
        let done = operation.await;
        let done = done.and_then(|result| result.map_err(|error| socket.io().refusal(error)));
        outcome = outcome.and(done.map(drop));
    }
    if let Some(close) = end {
        socket.disconnect(close);
    }
    outcome.and(validity)
}

/// Returns `None` for a volatile event, which has then been sent.
fn start_emit(socket: &Socket, emit: Emit) -> Result<Option<Operation>, Refusal> {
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
    let broadcast = socket.publish(target).key(emit.key);
    Ok(broadcast.emit_as(class, event.json, event.attachments)?)
}

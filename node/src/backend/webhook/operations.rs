//! Runs the operations in a webhook response, in order.

use bytes::Bytes;
use roomcast_proto::api;
use serde_json::value::RawValue;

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
    Ok(event_response.answer.map(|args| array(&args).into()))
}

/// Submits all operations in order, then waits for each. Returns the first error.
///
/// After an invalid operation, only the operations that withdraw access still run.
pub(super) async fn run(socket: &Socket, operations: Vec<SocketOperation>) -> Result<(), Refusal> {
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
            SocketOperation::Join(rooms, after) => replay_request(after.as_deref())
                .map(|replay| Some(socket.join(rooms).replaying(replay))),
            SocketOperation::SetData(data) => Ok(Some(socket.set_data(data))),
            SocketOperation::Emit(emit) => emitted(socket, emit),
            SocketOperation::Acknowledge(text) => messages::resume_offset("acknowledge", &text)
                .map(|offset| Some(socket.acknowledge_through(offset))),
            SocketOperation::Nothing => continue,
        };
        match operation {
            Ok(operation) => issued.extend(operation.map(Operation::start_checking_memory)),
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

/// Starts an emit. Returns `None` for an unlogged event, which has already been sent.
fn emitted(socket: &Socket, emit: Emit) -> Result<Option<Operation>, Refusal> {
    let own = emit.rooms.is_none() && emit.except.is_none();
    let target = Target {
        rooms: match own {
            true => vec![socket.id().to_owned()],
            false => emit.rooms.unwrap_or_default(),
        },
        except: emit.except.unwrap_or_default(),
    };
    let event = messages::payload(Some(api::Event {
        name: emit.event,
        args: array(&emit.args),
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

/// Joins arguments into a JSON array.
fn array(args: &[Box<RawValue>]) -> String {
    let parts: Vec<&str> = args.iter().map(|arg| arg.get()).collect();
    format!("[{}]", parts.join(","))
}

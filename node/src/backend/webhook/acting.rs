//! Runs the operations in a webhook response, in order.

use std::future::IntoFuture;

use bytes::Bytes;
use roomcast_proto::api;
use serde_json::value::RawValue;

use super::message::{Act, Acted, Emit, Refused};
use crate::api::messages;
use crate::socketio::{Class, Operation, Refusal, Socket, Target, UnloggedClass, refused};

/// Runs the operations and waits until they are applied. Returns the acknowledgement as a JSON
/// array, if there is one.
pub(super) async fn carry_out(socket: &Socket, acted: Acted) -> Result<Option<Bytes>, Refusal> {
    run(socket, acted.operations).await?;
    if let Some(Refused { code, message }) = acted.error {
        roomcast_base::metrics::refusals("application").increment(1);
        return Ok(Some(refused(&code, &message)));
    }
    Ok(acted.answer.map(|args| array(&args).into()))
}

/// Submits all operations in order, then waits for each. Returns the first error.
pub(super) async fn run(socket: &Socket, operations: Vec<Act>) -> Result<(), Refusal> {
    let mut issued = Vec::new();
    let mut end = None;
    for act in operations {
        let operation = match act {
            Act::Join(rooms) => socket.join(rooms),
            Act::Leave(rooms) => socket.leave(rooms),
            Act::SetData(data) => socket.set_data(data),
            Act::Emit(emit) => match emitted(socket, emit)? {
                Some(operation) => operation,
                None => continue,
            },
            Act::Acknowledge(text) => socket.acknowledge(messages::offset("acknowledge", &text)?),
            Act::Disconnect(close) => {
                end = Some(close);
                break;
            }
            Act::Nothing => continue,
        };
        issued.push(operation.into_future());
    }
    let mut outcome = Ok(());
    for operation in issued {
        let done = operation.await;
        outcome = outcome.and(done.map(drop));
    }
    if let Some(close) = end {
        socket.disconnect(close);
    }
    outcome.map_err(Refusal::from)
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
    let class = match emit.volatile {
        true => Class::Unlogged(UnloggedClass::Volatile),
        false => Class::Logged,
    };
    let broadcast = socket.publish(target).key(emit.key);
    Ok(broadcast.emit_as(class, event.json, event.attachments)?)
}

/// Joins arguments into a JSON array.
fn array(args: &[Box<RawValue>]) -> String {
    let parts: Vec<&str> = args.iter().map(|arg| arg.get()).collect();
    format!("[{}]", parts.join(","))
}

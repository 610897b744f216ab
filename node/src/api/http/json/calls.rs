//! One handler per route. Each parses the request, runs the operation and returns JSON.

use axum::Json;
use axum::extract::State;

use super::object::Object;
use super::query::{self, Given};
use super::{Shared, answers, requests};
use crate::api::http::refused::Refused;
use crate::socketio::Refusal;

type Body<T> = Result<Object<T>, Refused>;
type Answer<T> = Result<Json<T>, Refused>;

/// Converts the result of an operation to a JSON response, and counts errors.
fn answer<M, T: From<M>>(outcome: Result<M, Refusal>) -> Answer<T> {
    match outcome {
        Ok(message) => Ok(Json(message.into())),
        Err(refusal) => {
            refusal.count();
            Err(refusal.into())
        }
    }
}

pub(super) async fn publish(
    State(operations): State<Shared>,
    body: Body<requests::Publish>,
) -> Answer<answers::Published> {
    let Object(publish) = body?;
    answer(operations.publish(publish.try_into()?).await)
}

pub(super) async fn publish_batch(
    State(operations): State<Shared>,
    body: Body<requests::PublishBatch>,
) -> Answer<answers::Outcomes> {
    let Object(batch) = body?;
    let publishes = batch.publishes.into_iter().map(TryInto::try_into);
    answer(operations.publish_batch(publishes.collect()).await)
}

pub(super) async fn emit_with_ack(
    State(operations): State<Shared>,
    body: Body<requests::EmitWithAck>,
) -> Answer<answers::Answers> {
    let Object(emit) = body?;
    answer(operations.emit_with_ack(emit.try_into()?).await)
}

pub(super) async fn server_side_emit(
    State(operations): State<Shared>,
    body: Body<requests::ServerSideEmit>,
) -> Answer<answers::ServerAnswers> {
    let Object(emit) = body?;
    answer(operations.server_side_emit(emit.try_into()?).await)
}

pub(super) async fn sockets_join(
    State(operations): State<Shared>,
    body: Body<requests::SocketsJoin>,
) -> Answer<answers::Applied> {
    let Object(join) = body?;
    answer(operations.sockets_join(join.into()).await)
}

pub(super) async fn sockets_leave(
    State(operations): State<Shared>,
    body: Body<requests::SocketsLeave>,
) -> Answer<answers::Applied> {
    let Object(leave) = body?;
    answer(operations.sockets_leave(leave.into()).await)
}

pub(super) async fn disconnect_sockets(
    State(operations): State<Shared>,
    body: Body<requests::DisconnectSockets>,
) -> Answer<answers::Applied> {
    let Object(disconnect) = body?;
    answer(operations.disconnect_sockets(disconnect.into()).await)
}

pub(super) async fn set_data(
    State(operations): State<Shared>,
    body: Body<requests::SetData>,
) -> Answer<answers::Applied> {
    let Object(set) = body?;
    answer(operations.set_data(set.into()).await)
}

pub(super) async fn revoke(
    State(operations): State<Shared>,
    body: Body<requests::Revoke>,
) -> Answer<answers::Done> {
    let Object(revoke) = body?;
    answer(operations.revoke(revoke.try_into()?).await)
}

pub(super) async fn sockets(
    State(operations): State<Shared>,
    given: Given,
) -> Answer<answers::Sockets> {
    answer(operations.fetch_sockets(query::fetch_sockets(given)?))
}

pub(super) async fn members(
    State(operations): State<Shared>,
    given: Given,
) -> Answer<answers::Members> {
    answer(operations.members(query::members(given)?))
}

pub(super) async fn rooms(
    State(operations): State<Shared>,
    given: Given,
) -> Answer<answers::Rooms> {
    answer(operations.rooms(query::rooms(given)?))
}

pub(super) async fn history(
    State(operations): State<Shared>,
    given: Given,
) -> Answer<answers::History> {
    answer(operations.history(query::history(given)?).await)
}

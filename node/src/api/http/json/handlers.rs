//! One handler per route. Each parses the request, runs the operation and returns JSON.

use axum::Json;
use axum::extract::rejection::{BytesRejection, JsonRejection};
use axum::extract::{FromRequest, Request};
use axum::http::request::Parts;
use bytes::Bytes;

use super::batch::first_namespace;
use super::object::Object;
use super::{Permitted, query, requests, responses};
use crate::api::http::error::HttpError;
use crate::api::http::parameters::RawQuery;
use crate::api::messages;
use crate::socketio::Refusal;

/// The typical size of a publish, for counting those of a batch before it is parsed.
const PUBLISH_BYTES: usize = 256;

pub(super) type Body<T> = Result<Object<T>, HttpError>;
pub(super) type JsonResult<T> = Result<Json<T>, HttpError>;

/// Converts the result of an operation to a JSON response, and counts errors.
pub(super) fn respond<M, T: From<M>>(outcome: Result<M, Refusal>) -> JsonResult<T> {
    match outcome {
        Ok(message) => Ok(Json(message.into())),
        Err(refusal) => {
            refusal.count();
            Err(refusal.into())
        }
    }
}

pub(super) async fn publish(
    Permitted(operations): Permitted,
    body: Body<requests::Publish>,
) -> JsonResult<responses::Published> {
    let Object(publish) = body?;
    respond(operations.publish(publish.try_into()?).await)
}

pub(super) async fn publish_batch(
    Permitted(operations): Permitted,
    head: Parts,
    body: Result<Bytes, BytesRejection>,
) -> JsonResult<responses::Outcomes> {
    let body = body.map_err(JsonRejection::from)?;
    let admitted = operations.admit_batch(first_namespace(&body), body.len() / PUBLISH_BYTES);
    let work = admitted.await.inspect_err(Refusal::count)?;
    let request = Request::from_parts(head, body.into());
    let Object::<requests::PublishBatch>(batch) = Object::from_request(request, &()).await?;
    let publishes = batch.publishes.into_iter().map(TryInto::try_into);
    let publishes: Vec<Result<_, Refusal>> = publishes.collect();
    let published = operations.publish_batch(publishes, work, messages::http_error_of);
    respond(published.await)
}

pub(super) async fn emit_with_ack(
    Permitted(operations): Permitted,
    body: Body<requests::EmitWithAck>,
) -> JsonResult<responses::Answers> {
    let Object(emit) = body?;
    respond(operations.emit_with_ack(emit.try_into()?).await)
}

pub(super) async fn server_side_emit(
    Permitted(operations): Permitted,
    body: Body<requests::ServerSideEmit>,
) -> JsonResult<responses::ServerAnswers> {
    let Object(emit) = body?;
    respond(operations.server_side_emit(emit.try_into()?).await)
}

pub(super) async fn sockets_join(
    Permitted(operations): Permitted,
    body: Body<requests::SocketsJoin>,
) -> JsonResult<responses::Applied> {
    let Object(join) = body?;
    respond(operations.sockets_join(join.into()).await)
}

pub(super) async fn sockets_leave(
    Permitted(operations): Permitted,
    body: Body<requests::SocketsLeave>,
) -> JsonResult<responses::Applied> {
    let Object(leave) = body?;
    respond(operations.sockets_leave(leave.into()).await)
}

pub(super) async fn disconnect_sockets(
    Permitted(operations): Permitted,
    body: Body<requests::DisconnectSockets>,
) -> JsonResult<responses::Applied> {
    let Object(disconnect) = body?;
    respond(operations.disconnect_sockets(disconnect.into()).await)
}

pub(super) async fn set_data(
    Permitted(operations): Permitted,
    body: Body<requests::SetData>,
) -> JsonResult<responses::Applied> {
    let Object(set) = body?;
    respond(operations.set_data(set.into()).await)
}

pub(super) async fn revoke(
    Permitted(operations): Permitted,
    body: Body<requests::Revoke>,
) -> JsonResult<responses::Done> {
    let Object(revoke) = body?;
    respond(operations.revoke(revoke.try_into()?).await.map(drop))
}

pub(super) async fn lift_revocation(
    Permitted(operations): Permitted,
    body: Body<requests::LiftRevocation>,
) -> JsonResult<responses::Done> {
    let Object(lift) = body?;
    respond(operations.lift_revocation(lift.try_into()?).await.map(drop))
}

pub(super) async fn renew_tokens(
    Permitted(operations): Permitted,
    body: Body<requests::RenewTokens>,
) -> JsonResult<responses::Done> {
    let Object(renew) = body?;
    respond(operations.renew_tokens(renew.into()).await.map(drop))
}

pub(super) async fn delete_event(
    Permitted(operations): Permitted,
    body: Body<requests::DeleteEvent>,
) -> JsonResult<responses::Done> {
    let Object(delete) = body?;
    respond(operations.delete_event(delete.into()).await.map(drop))
}

pub(super) async fn revocations(
    Permitted(operations): Permitted,
    raw_query: RawQuery,
) -> JsonResult<responses::Revocations> {
    respond(
        operations
            .revocations(&query::revocations(raw_query)?)
            .await,
    )
}

pub(super) async fn sockets(
    Permitted(operations): Permitted,
    raw_query: RawQuery,
) -> JsonResult<responses::Sockets> {
    respond(
        operations
            .fetch_sockets(query::fetch_sockets(raw_query)?)
            .await,
    )
}

pub(super) async fn members(
    Permitted(operations): Permitted,
    raw_query: RawQuery,
) -> JsonResult<responses::Members> {
    respond(operations.members(query::members(raw_query)?).await)
}

pub(super) async fn rooms(
    Permitted(operations): Permitted,
    raw_query: RawQuery,
) -> JsonResult<responses::Rooms> {
    match query::rooms(raw_query)? {
        (request, false) => respond(operations.rooms(request).await),
        (request, true) => respond(operations.room_sizes(request).await),
    }
}

pub(super) async fn history(
    Permitted(operations): Permitted,
    raw_query: RawQuery,
) -> JsonResult<responses::History> {
    respond(operations.history(query::history(raw_query)?).await)
}

pub(super) async fn event(
    Permitted(operations): Permitted,
    raw_query: RawQuery,
) -> JsonResult<responses::StoredEvent> {
    let (namespace, offset) = query::event(raw_query)?;
    respond(operations.event(namespace, &offset).await)
}

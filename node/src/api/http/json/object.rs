//! Extracts a request body that must be a JSON object.

use axum::Json;
use axum::extract::rejection::JsonRejection;
use axum::extract::{FromRequest, Request};
use axum::http::StatusCode;
use roomcast_proto::socketio::plain::plain;
use serde::de::DeserializeOwned;
use serde_json::value::RawValue;

use crate::api::http::error::HttpError;

/// A body parsed from a JSON object. serde alone would also accept an array of the fields in order.
pub(super) struct Object<T>(pub(super) T);

impl<T: DeserializeOwned, S: Send + Sync> FromRequest<S> for Object<T> {
    type Rejection = HttpError;

    async fn from_request(request: Request, state: &S) -> Result<Self, HttpError> {
        let Json(body) = Json::<Box<RawValue>>::from_request(request, state).await?;
        if !body.get().starts_with('{') {
            let message = "the request body is not a JSON object".to_owned();
            return Err(HttpError::new(StatusCode::BAD_REQUEST, "invalid", message));
        }
        let read: Result<Json<T>, JsonRejection> = Json::from_bytes(body.get().as_bytes());
        // Accept a string that was cut inside a surrogate pair, as the other JSON parsers do.
        // Without carriage returns, no field passes for MessagePack's `undefined` and is removed.
        let plain = |_| Json::from_bytes(plain(&body.get().replace('\r', " ")).as_bytes());
        let Json(value) = read.or_else(plain)?;
        Ok(Self(value))
    }
}

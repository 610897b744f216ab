//! Response fields that a request must opt in to, with the header `Roomcast-Fields: all`.
//!
//! A client that was generated from the OpenAPI document of 0.3.0 rejects unknown fields. Each
//! field that a released response gains is therefore an [`OptIn`]. A header carries the choice,
//! because older nodes ignore it, whereas they reject an unknown query parameter.

use axum::extract::Request;
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use serde::Serialize;

use super::error::HttpError;
use crate::socketio::Refusal;

pub(super) const HEADER: &str = "roomcast-fields";
pub(super) const ALL: &str = "all";

tokio::task_local! {
    /// Set while the node handles a request that has opted in.
    static OPTED_IN: ();
}

/// A field that a released response has gained. It needs
/// `#[serde(skip_serializing_if = "OptIn::is_omitted")]`.
#[derive(Serialize)]
pub(super) struct OptIn<T>(Option<T>);

impl<T> OptIn<T> {
    /// Computes the value if the request has opted in. Call this in the request's own task.
    pub(super) fn new(value: impl FnOnce() -> T) -> Self {
        Self(is_requested().then(value))
    }

    /// Like [`Self::new`], for a field that is omitted if it has no value.
    pub(super) fn optional(value: Option<T>) -> Self {
        Self(value.filter(|_| is_requested()))
    }

    pub(super) fn is_omitted(&self) -> bool {
        self.0.is_none()
    }
}

/// Whether the request that this task handles has opted in.
pub(super) fn is_requested() -> bool {
    OPTED_IN.try_with(|()| ()).is_ok()
}

/// Middleware that reads the header.
pub(super) async fn middleware(request: Request, next: Next) -> Response {
    match request.headers().get(HEADER) {
        None => next.run(request).await,
        Some(value) if value == ALL => OPTED_IN.scope((), next.run(request)).await,
        Some(_) => {
            let message = "the header Roomcast-Fields has an unknown value; expected: all";
            HttpError::from(Refusal::invalid(message)).into_response()
        }
    }
}

#[cfg(test)]
impl<T: schemars::JsonSchema> schemars::JsonSchema for OptIn<T> {
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> std::borrow::Cow<'static, str> {
        format!("OptIn_{}", T::schema_name()).into()
    }

    fn json_schema(generator: &mut schemars::SchemaGenerator) -> schemars::Schema {
        let mut schema = generator.subschema_for::<T>();
        schema.insert("x-opt-in".to_owned(), true.into());
        schema
    }
}

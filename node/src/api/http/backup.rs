//! `POST /v1/backup`: streams a backup of the whole cluster. A backup contains all data, so the
//! route is closed on a production node without API tokens, unlike the other admin commands.

use axum::Json;
use axum::body::Body;
use axum::extract::State;
use axum::http::header;
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodRouter, post};

use super::port::{self, Api, Nothing};
use super::refused::Refused;

/// The path of the backup route.
pub(crate) const PATH: &str = "/v1/backup";

pub(super) fn routes() -> Vec<(&'static str, MethodRouter<Api>)> {
    vec![(PATH, post(backup))]
}

async fn backup(State(api): State<Api>, body: port::Body<Nothing>) -> Result<Response, Refused> {
    let Json(Nothing {}) = body?;
    let stream = api.admin.backup().await?;
    let kind = [(header::CONTENT_TYPE, "application/octet-stream")];
    Ok((kind, Body::from_stream(stream)).into_response())
}

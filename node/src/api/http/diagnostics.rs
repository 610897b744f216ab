//! The diagnostics routes, used by the console and by `roomcast explain`.

use std::sync::Arc;

use axum::extract::State;
use axum::http::Extensions;
use axum::routing::{MethodRouter, get, post};
use axum::{Json, Router};
use roomcast_platform::denials::{self, Denial};
use roomcast_platform::edge::is_planted;
use roomcast_proto::offset::Offset;
use roomcast_types::ids::SocketId;
use roomcast_types::limits;
use serde::Serialize;

use super::backups::{self, RECORD_BACKUP_PATH};
use super::error::HttpError;
use super::parameters::{Parameters, RawQuery};
use super::route_list::all;
use crate::api::caller::Caller;
use crate::api::messages;
use crate::config::TokenNamespaces;
use crate::diagnostics::{
    Diagnostics, ExplainQuery, Explanation, NamespaceList, NamespaceQuery, Problems, SeriesReport,
    SocketProgress, Subject,
};
use crate::socketio::{Code, Refusal};
use crate::spelling;

type Shared = Arc<Diagnostics>;
type JsonResult<T> = Result<Json<T>, HttpError>;

pub(super) fn routes() -> Vec<(&'static str, MethodRouter<Shared>)> {
    vec![
        ("/v1/series", get(series)),
        ("/v1/refused", get(list_denials)),
        ("/v1/slow", get(slow)),
        ("/v1/namespaces", get(namespaces)),
        ("/v1/explain", get(explain)),
        (RECORD_BACKUP_PATH, post(backups::record)),
    ]
}

/// The diagnostics routes as a router, for [`super::Extra`].
pub(crate) fn router(diagnostics: Shared) -> Router {
    all(routes()).with_state(diagnostics)
}

/// Lists the current problems. Any caller that may read the status may read them.
pub(super) async fn problems(
    diagnostics: &Diagnostics,
    raw_query: RawQuery,
) -> JsonResult<Problems> {
    let mut query = Parameters::of(raw_query)?;
    let own = query.flag("own", false)?;
    query.end()?;
    Ok(Json(match own {
        true => diagnostics.own_problems(),
        false if is_planted("status-hides-problems") => Problems::default(),
        false => diagnostics.problems().await,
    }))
}

async fn series(
    State(diagnostics): State<Shared>,
    raw_query: RawQuery,
) -> JsonResult<SeriesReport> {
    let mut query = Parameters::of(raw_query)?;
    let last = query
        .number("last")?
        .map_or(usize::MAX, |last| last as usize);
    query.end()?;
    Ok(Json(diagnostics.series(last)))
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct DenialList {
    #[cfg_attr(test, schemars(with = "Vec<super::tests::schemas::Denial>"))]
    refused: Vec<Denial>,
}

async fn list_denials(raw_query: RawQuery) -> JsonResult<DenialList> {
    let mut query = Parameters::of(raw_query)?;
    let limit = messages::limit(query.limit()?, limits::DENIALS_MAX)?;
    query.end()?;
    let refused = denials::recent(limit, |_| true);
    Ok(Json(DenialList { refused }))
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct SlowList {
    slow: Vec<SocketProgress>,
}

async fn slow(State(diagnostics): State<Shared>, raw_query: RawQuery) -> JsonResult<SlowList> {
    let mut query = Parameters::of(raw_query)?;
    let only = socket(&mut query)?;
    query.end()?;
    let slow = diagnostics.slow(only).await;
    Ok(Json(SlowList { slow }))
}

async fn namespaces(
    State(diagnostics): State<Shared>,
    extensions: Extensions,
    raw_query: RawQuery,
) -> JsonResult<NamespaceList> {
    let mut query = Parameters::of(raw_query)?;
    let caller = Caller::of(&extensions);
    let pattern = match (
        query.one("namespace")?,
        caller.namespaces().map(TokenNamespaces::patterns),
    ) {
        (Some(given), _) => spelling::namespace(given),
        (None, Some([only])) => only.clone(),
        (None, _) => "/*".to_owned(),
    };
    caller.check(&pattern)?;
    let wanted = NamespaceQuery {
        namespace: Some(pattern),
        search: query.one("search")?,
        sort: query.one("sort")?,
        after: query.one("after")?,
        limit: messages::limit(query.limit()?, limits::SOCKETS_PAGE_MAX)?,
        token: caller.limited_name().map(str::to_owned),
    };
    query.end()?;
    Ok(Json(diagnostics.namespaces(&wanted).await?))
}

async fn explain(
    State(diagnostics): State<Shared>,
    raw_query: RawQuery,
) -> JsonResult<Explanation> {
    let mut query = Parameters::of(raw_query)?;
    let namespace = messages::namespace(query.one("namespace")?.unwrap_or_default())?;
    let subject = Subject {
        socket: socket(&mut query)?,
        identity: query.one("identity")?,
        offset: offset(&mut query)?,
        key: query.one("key")?,
    };
    query.end()?;
    let Subject {
        socket,
        identity,
        offset,
        key,
    } = &subject;
    if socket.is_none() && identity.is_none() && offset.is_none() && key.is_none() {
        let message = "a parameter is missing; expected: socket, identity, offset or key";
        return Err(Refusal::invalid(message).into());
    }
    if offset.is_some() && key.is_some() {
        return Err(Refusal::invalid("offset and key cannot be used together").into());
    }
    let explained = diagnostics
        .explain(ExplainQuery { namespace, subject })
        .await;
    Ok(Json(explained.map_err(unavailable)?))
}

fn unavailable(reason: String) -> Refusal {
    Refusal::new(Code::Unavailable, reason)
}

fn socket(query: &mut Parameters) -> Result<Option<SocketId>, Refusal> {
    let text = query.one("socket")?;
    text.map(|text| messages::socket_id("socket", &text))
        .transpose()
}

fn offset(query: &mut Parameters) -> Result<Option<Offset>, Refusal> {
    let text = query.one("offset")?;
    text.map(|text| messages::offset("offset", &text))
        .transpose()
}

//! The routes for fences and splits, and their bodies. The bodies' doc comments appear in the
//! OpenAPI document.

use roomcast_proto::api;
use serde::{Deserialize, Serialize};

use super::handlers::{Body, JsonResult, respond};
use super::object::Object;
use super::text::non_empty;
use super::{Done, Permitted};
use crate::api::http::admin::NoArguments;
use crate::api::http::parameters::{Parameters, RawQuery};
use crate::spelling::{self, Names};

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct SelectNamespaces {
    /// 1 to 10,000 patterns. A pattern is a name, or a prefix followed by `*`.
    #[cfg_attr(test, schemars(with = "Vec<String>"))]
    namespaces: Names,
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct OpenNamespaces {
    /// 1 to 10,000 patterns. A pattern is a name, or a prefix followed by `*`.
    #[cfg_attr(test, schemars(with = "Vec<String>"))]
    namespaces: Names,
    /// Also open namespaces that belong to another cell. That cell must not serve them.
    #[serde(default, deserialize_with = "spelling::switch")]
    force: bool,
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct ReleaseSplit {
    /// The `ticket` in the new cell's list of fences.
    ticket: String,
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct AcceptSplit {
    /// The `receipt` with which the old cell has released the namespaces.
    receipt: String,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct Released {
    ok: bool,
    receipt: String,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct Fences {
    ok: bool,
    fences: Vec<Fence>,
    next: Option<String>,
    /// The number of namespaces whose clients are still being disconnected, or whose purge runs.
    pending: u64,
    /// Set while namespaces are arriving.
    ticket: Option<String>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
struct Fence {
    /// A pattern. The most specific pattern that matches a namespace applies.
    namespaces: String,
    closed: bool,
    /// `here`, `leaving`, `arriving` or `elsewhere`.
    location: String,
    /// False if the Raft groups disagree, because a request is in progress or has failed.
    complete: bool,
}

impl From<api::ReleaseSplitResponse> for Released {
    fn from(released: api::ReleaseSplitResponse) -> Self {
        Self {
            ok: true,
            receipt: released.receipt,
        }
    }
}

impl From<api::FencesResponse> for Fences {
    fn from(page: api::FencesResponse) -> Self {
        let fences = page.fences.into_iter().map(|it| Fence {
            namespaces: it.namespaces,
            closed: it.closed,
            location: it.location,
            complete: it.complete,
        });
        Self {
            ok: true,
            fences: fences.collect(),
            next: non_empty(page.next),
            pending: page.pending,
            ticket: page.ticket,
        }
    }
}

pub(super) async fn close_namespaces(
    Permitted(operations): Permitted,
    body: Body<SelectNamespaces>,
) -> JsonResult<Done> {
    let Object(SelectNamespaces { namespaces }) = body?;
    let request = api::CloseNamespacesRequest {
        namespaces: namespaces.0,
    };
    respond(operations.close_namespaces(request).await.map(drop))
}

pub(super) async fn open_namespaces(
    Permitted(operations): Permitted,
    body: Body<OpenNamespaces>,
) -> JsonResult<Done> {
    let Object(OpenNamespaces { namespaces, force }) = body?;
    let request = api::OpenNamespacesRequest {
        namespaces: namespaces.0,
        force,
    };
    respond(operations.open_namespaces(request).await.map(drop))
}

pub(super) async fn purge_namespaces(
    Permitted(operations): Permitted,
    body: Body<SelectNamespaces>,
) -> JsonResult<Done> {
    let Object(SelectNamespaces { namespaces }) = body?;
    let request = api::PurgeNamespacesRequest {
        namespaces: namespaces.0,
    };
    respond(operations.purge_namespaces(request).await.map(drop))
}

pub(super) async fn begin_split(
    Permitted(operations): Permitted,
    body: Body<SelectNamespaces>,
) -> JsonResult<Done> {
    let Object(SelectNamespaces { namespaces }) = body?;
    let request = api::BeginSplitRequest {
        namespaces: namespaces.0,
    };
    respond(operations.begin_split(request).await.map(drop))
}

pub(super) async fn abandon_split(
    Permitted(operations): Permitted,
    body: Body<NoArguments>,
) -> JsonResult<Done> {
    let Object(NoArguments {}) = body?;
    let request = api::AbandonSplitRequest {};
    respond(operations.abandon_split(request).await.map(drop))
}

pub(super) async fn release_split(
    Permitted(operations): Permitted,
    body: Body<ReleaseSplit>,
) -> JsonResult<Released> {
    let Object(ReleaseSplit { ticket }) = body?;
    let request = api::ReleaseSplitRequest { ticket };
    respond(operations.release_split(request).await)
}

pub(super) async fn accept_split(
    Permitted(operations): Permitted,
    body: Body<AcceptSplit>,
) -> JsonResult<Done> {
    let Object(AcceptSplit { receipt }) = body?;
    let request = api::AcceptSplitRequest { receipt };
    respond(operations.accept_split(request).await.map(drop))
}

pub(super) async fn list(
    Permitted(operations): Permitted,
    raw_query: RawQuery,
) -> JsonResult<Fences> {
    let mut query = Parameters::of(raw_query)?;
    let request = api::FencesRequest {
        after: query.text("after")?,
        limit: query.limit()?,
    };
    query.end()?;
    respond(operations.fences(request).await)
}

//! Generates the requests for the status and admin routes.
//!
//! Destructive routes get a harmless target. Fences and splits name only namespaces that no client
//! uses, and `confirm-settings` finds no hidden events. The requests to `drain`, `add-node`,
//! `remove-node`, `release-split`, `accept-split` and `record-backup` are invalid, and must fail.

use super::Reach::{Caller, Page};
use super::{Action, Operation as Op, Request, get, post};
use crate::search::scene::Turn;
use crate::search::sizes::Dimension as D;

/// No node has this ID.
const ABSENT_NODE: u64 = 8_000;
/// The requests that read or write the whole state, which an operator sends one at a time.
const WHOLE_STATE_MAX: u64 = 4;
/// The requests of monitoring, or of a script for many customers.
const ROUTINE_MAX: u64 = 300;

const FENCES: &[D] = &[D::EventRooms, D::NameBytes];

const fn routine(subject: &'static str, generate: fn(&Turn<'_>) -> Vec<Request>) -> Op {
    Op::new(subject, "", generate).at_most(ROUTINE_MAX)
}

pub(super) const ALL: &[Op] = &[
    routine("GET /metrics", |_| get("/metrics".into())).drawn(1, Page, &[D::Concurrency]),
    routine("GET /v1/status", |turn| {
        get(format!("/v1/status?namespace={}", turn.namespace()))
    }),
    Op::new("GET /v1/status", "hash", |_| {
        get("/v1/status?hash=true".into())
    })
    .at_most(WHOLE_STATE_MAX),
    routine("GET /v1/problems", |_| get("/v1/problems".into())),
    routine("GET /v1/openapi.json", |_| get("/v1/openapi.json".into())),
    routine("GET /v1/series", |_| get("/v1/series".into())),
    routine("GET /v1/refused", |_| get("/v1/refused".into())),
    routine("GET /v1/slow", |_| get("/v1/slow".into())),
    routine("GET /v1/fences", |_| get("/v1/fences".into())),
    routine("GET /v1/explain", |turn| {
        let (namespace, identity) = (turn.namespace(), turn.scene.identity(turn.connection));
        let offset = turn.offsets().newest;
        get(format!(
            "/v1/explain?namespace={namespace}&identity={identity}&offset={offset}"
        ))
    })
    .drawn(1, Page, &[D::Tabs, D::Concurrency]),
    Op::new("POST /v1/snapshot", "", |_| {
        post("/v1/snapshot", "{}".into())
    })
    .drawn(2, Caller, &[])
    .at_most(WHOLE_STATE_MAX),
    Op::new("POST /v1/backup", "", |_| post("/v1/backup", "{}".into()))
        .drawn(2, Caller, &[])
        .at_most(WHOLE_STATE_MAX),
    routine("POST /v1/record-backup", |_| {
        post(
            "/v1/record-backup",
            r#"{"cluster_id":"","taken_ms":1}"#.into(),
        )
    })
    .failing(),
    Op::new("POST /v1/transfer-leader", "", |turn| {
        let (group, to) = (turn.number % 4, 1 + turn.serial() % 3);
        post(
            "/v1/transfer-leader",
            format!(r#"{{"group":{group},"to":{to}}}"#),
        )
    })
    .at_most(WHOLE_STATE_MAX),
    // The settings are a `retention_ms` of one second, as protobuf in Base64.
    Op::new("POST /v1/preview-settings", "", |_| {
        post("/v1/preview-settings", r#"{"settings":"COgH"}"#.into())
    })
    .at_most(WHOLE_STATE_MAX),
    Op::new("POST /v1/confirm-settings", "", |_| {
        post("/v1/confirm-settings", "{}".into())
    })
    .at_most(WHOLE_STATE_MAX),
    routine("POST /v1/close-namespaces", |turn| {
        fences(turn, &["/v1/close-namespaces"])
    })
    .drawn(1, Caller, FENCES),
    routine("POST /v1/open-namespaces", |turn| {
        fences(turn, &["/v1/close-namespaces", "/v1/open-namespaces"])
    })
    .drawn(1, Caller, FENCES),
    routine("POST /v1/purge-namespaces", |turn| {
        fences(turn, &["/v1/close-namespaces", "/v1/purge-namespaces"])
    })
    .drawn(1, Caller, FENCES),
    Op::new("POST /v1/begin-split", "", abandoned_split).at_most(1),
    Op::new("POST /v1/abandon-split", "", abandoned_split).at_most(1),
    routine("POST /v1/release-split", |_| {
        post("/v1/release-split", r#"{"ticket":"invalid"}"#.into())
    })
    .failing(),
    routine("POST /v1/accept-split", |_| {
        post("/v1/accept-split", r#"{"receipt":"invalid"}"#.into())
    })
    .failing(),
    routine("POST /v1/drain", |_| post("/v1/drain", "{".into())).failing(),
    routine("POST /v1/add-node", |_| {
        post("/v1/add-node", r#"{"address":""}"#.into())
    })
    .failing(),
    routine("POST /v1/remove-node", |_| {
        post("/v1/remove-node", format!(r#"{{"id":{ABSENT_NODE}}}"#))
    })
    .failing(),
];

/// Sends the same unused namespaces to each route.
fn fences(turn: &Turn<'_>, paths: &[&'static str]) -> Vec<Request> {
    let namespaces = turn.new_rooms("/unused");
    let body = format!(r#"{{"namespaces":{}}}"#, namespaces.json());
    let request = |path: &&'static str| Action::Post(path, body.clone()).adding(namespaces.count());
    paths.iter().map(request).collect()
}

fn abandoned_split(turn: &Turn<'_>) -> Vec<Request> {
    let mut requests = fences(turn, &["/v1/begin-split"]);
    requests.extend(post("/v1/abandon-split", "{}".into()));
    requests
}

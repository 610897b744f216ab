//! The lifecycle records and rejections of the sessions in a query, including ended sessions.

use roomcast_cluster::Cluster;
use roomcast_platform::denials::{self, Denial};
use roomcast_state::{LifecycleKind, LifecycleRecord, StateView};
use roomcast_types::limits;
use serde::Deserialize;

use super::delivery_status::describe_socket;
use super::explanation::{ExplainQuery, Line, Severity};
use super::remote;

/// One line for each retained lifecycle record of the sessions in the query.
pub(super) fn lifecycle(view: &StateView, query: &ExplainQuery, now_ms: u64) -> Vec<Line> {
    let subject = &query.subject;
    let log_time_us = view.log_time_at(now_ms);
    let is_match = |record: &LifecycleRecord| {
        let same_socket = Some(record.socket) == subject.socket;
        let same_identity =
            subject.identity.is_some() && record.identity.as_deref() == subject.identity.as_deref();
        *record.namespace == *query.namespace && (same_socket || same_identity)
    };
    let records = view.records().filter(is_match);
    let line = |record: &LifecycleRecord| {
        let (level, what) = describe_record(&record.kind)?;
        let ago_ms = log_time_us.saturating_sub(record.at_us) / 1000;
        let who = describe_socket(record.socket, record.identity.as_deref());
        Some(Line {
            level,
            // Log time stops while a group has no leader, so it is only a fallback.
            at_ms: Some(record.at_ms().unwrap_or(now_ms.saturating_sub(ago_ms))),
            text: format!("{who} {what}"),
        })
    };
    records.filter_map(|record| line(&record)).collect()
}

fn describe_record(kind: &LifecycleKind) -> Option<(Severity, String)> {
    Some(match kind {
        LifecycleKind::Connected => (Severity::Info, "connected".to_owned()),
        LifecycleKind::Joined { room } => (Severity::Info, format!("joined {room}")),
        LifecycleKind::Left { room } => (Severity::Info, format!("left {room}")),
        LifecycleKind::Away => (Severity::Warning, "lost its connection".to_owned()),
        LifecycleKind::Back => (
            Severity::Info,
            "reconnected and was sent the events that it had missed".to_owned(),
        ),
        LifecycleKind::Disconnected { reason } => (Severity::Warning, format!("ended: {reason}")),
        LifecycleKind::Expired => (
            Severity::Error,
            "ended: it did not reconnect within the resume window".to_owned(),
        ),
        LifecycleKind::Updated => return None,
    })
}

/// The response to `GET /v1/refused`.
#[derive(Debug, Deserialize)]
struct DenialsResponse {
    refused: Vec<Denial>,
}

/// One line for each matching rejection on any node, and one for each node that did not respond.
pub(super) async fn refusals(cluster: &Cluster, query: &ExplainQuery) -> Vec<Line> {
    let path = format!("/v1/refused?limit={}", limits::DENIALS_MAX);
    let (others, unreached) = remote::query_all::<DenialsResponse>(cluster, &path).await;
    let subject = &query.subject;
    let socket = subject.socket.map(|socket| socket.to_string());
    let is_match = |denial: &Denial| {
        let caller = &denial.caller;
        let is_here = caller.namespace.as_deref() == Some(&query.namespace);
        let same_socket = socket.is_some() && caller.socket == socket;
        let same_identity = subject.identity.is_some() && caller.identity == subject.identity;
        is_here && (same_socket || same_identity)
    };
    let own = denials::recent(limits::DENIALS_MAX, is_match);
    let others = others.into_iter().flat_map(|other| other.refused);
    let all = own.into_iter().chain(others.filter(is_match));
    let unknown = unreached.into_iter().map(|of| {
        let (node, why) = (of.node, of.describe(&[]));
        let text = format!("the rejections on node {node} are unknown: {why}");
        Line::now(Severity::Warning, text)
    });
    all.map(|denial| denial_line(&denial))
        .chain(unknown)
        .collect()
}

fn denial_line(denial: &Denial) -> Line {
    let what = match (&denial.caller.event, denial.kind) {
        (Some(event), _) => format!("the event {event:?}"),
        (None, denials::DenialKind::Connect) => "a connection attempt".to_owned(),
        (None, _) => "an event".to_owned(),
    };
    Line {
        level: Severity::Error,
        at_ms: Some(denial.at_ms),
        text: format!("{what} was rejected: {} ({})", denial.message, denial.code),
    }
}

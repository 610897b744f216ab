//! The lifecycle records and rejections of the sessions in a query, including ended sessions.

use serde::Deserialize;

use super::everywhere;
use super::explain::{Line, Question, Weight};
use super::standing::named;
use crate::adapter::Adapter;
use roomcast_base::denials::{self, Denial};
use roomcast_core::limits;
use roomcast_state::{GroupState, LifecycleKind, LifecycleRecord};

/// One line for each retained lifecycle record of the sessions in the query.
pub(super) fn of_sessions(view: &GroupState, question: &Question, now_ms: u64) -> Vec<Line> {
    let about = &question.about;
    let log_time_us = view.log_time_at(now_ms);
    let is_meant = |record: &LifecycleRecord| {
        let same_socket = Some(record.socket) == about.socket;
        let same_identity =
            about.identity.is_some() && record.identity.as_deref() == about.identity.as_deref();
        *record.namespace == *question.namespace && (same_socket || same_identity)
    };
    let records = view.records().filter(is_meant);
    let line = |record: &LifecycleRecord| {
        let (level, what) = happened(&record.kind)?;
        let ago_ms = log_time_us.saturating_sub(record.at_us) / 1000;
        let who = named(record.socket, record.identity.as_deref());
        Some(Line {
            level,
            // Log time stops while a group has no leader, so it is only a fallback.
            at_ms: Some(record.at_ms().unwrap_or(now_ms.saturating_sub(ago_ms))),
            text: format!("{who} {what}"),
        })
    };
    records.filter_map(|record| line(&record)).collect()
}

fn happened(kind: &LifecycleKind) -> Option<(Weight, String)> {
    Some(match kind {
        LifecycleKind::Connected => (Weight::Info, "connected".to_owned()),
        LifecycleKind::Joined { room } => (Weight::Info, format!("joined {room}")),
        LifecycleKind::Left { room } => (Weight::Info, format!("left {room}")),
        LifecycleKind::Away => (Weight::Warning, "lost its connection".to_owned()),
        LifecycleKind::Back => (
            Weight::Info,
            "reconnected and was sent the events that it had missed".to_owned(),
        ),
        LifecycleKind::Disconnected { reason } => (Weight::Warning, format!("ended: {reason}")),
        LifecycleKind::Expired => (
            Weight::Error,
            "ended: it did not reconnect within the resume window".to_owned(),
        ),
        LifecycleKind::Updated => return None,
    })
}

/// The response to `GET /v1/refused`.
#[derive(Debug, Deserialize)]
struct RefusedAnswer {
    refused: Vec<Denial>,
}

/// One line for each matching rejection on any node, and one for each node that did not respond.
pub(super) async fn refusals(adapter: &Adapter, question: &Question) -> Vec<Line> {
    let path = format!("/v1/refused?limit={}", limits::DENIALS_MAX);
    let (others, unreached) = everywhere::ask::<RefusedAnswer>(adapter, &path).await;
    let about = &question.about;
    let socket = about.socket.map(|socket| socket.to_string());
    let is_meant = |denial: &Denial| {
        let asker = &denial.asker;
        let is_here = asker.namespace.as_deref() == Some(&question.namespace);
        let same_socket = socket.is_some() && asker.socket == socket;
        let same_identity = about.identity.is_some() && asker.identity == about.identity;
        is_here && (same_socket || same_identity)
    };
    let own = denials::lately(limits::DENIALS_MAX, is_meant);
    let others = others.into_iter().flat_map(|other| other.refused);
    let all = own.into_iter().chain(others.filter(is_meant));
    let silent = unreached.into_iter().map(|of| {
        let (node, why) = (of.node, of.message);
        let text = format!("the rejections on node {node} are unknown: {why}");
        Line::now(Weight::Warning, text)
    });
    all.map(|denial| refused(&denial)).chain(silent).collect()
}

fn refused(denial: &Denial) -> Line {
    let what = match (&denial.asker.event, denial.kind) {
        (Some(event), _) => format!("the event {event:?}"),
        (None, denials::Refused::Connect) => "a connection attempt".to_owned(),
        (None, _) => "an event".to_owned(),
    };
    Line {
        level: Weight::Error,
        at_ms: Some(denial.at_ms),
        text: format!("{what} was rejected: {} ({})", denial.message, denial.code),
    }
}

//! The query and the response of `explain`.

use roomcast_proto::offset::Offset;
use roomcast_types::ids::SocketId;
use serde::{Deserialize, Serialize};

use super::paths::explain_path;

/// The socket, identity or event to explain.
#[derive(Debug, Clone, Default)]
pub(crate) struct Subject {
    pub(crate) socket: Option<SocketId>,
    pub(crate) identity: Option<String>,
    pub(crate) offset: Option<Offset>,
    pub(crate) key: Option<String>,
}

/// A request for an explanation.
#[derive(Debug, Clone)]
pub(crate) struct ExplainQuery {
    pub(crate) namespace: String,
    pub(crate) subject: Subject,
}

/// One past event or current fact in an explanation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct Line {
    pub(crate) level: Severity,
    /// When it happened, in Unix milliseconds; `None` for a current fact.
    pub(crate) at_ms: Option<u64>,
    pub(crate) text: String,
}

/// The severity of a line.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
pub(crate) enum Severity {
    /// Nothing is wrong.
    Info,
    /// The condition is temporary or unknown.
    Warning,
    /// A client has permanently missed something.
    Error,
}

/// The response to a query.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct Explanation {
    /// In chronological order.
    pub(crate) lines: Vec<Line>,
    /// A one-line summary.
    pub(crate) verdict: Option<String>,
}

impl Line {
    pub(super) fn now(level: Severity, text: String) -> Self {
        let at_ms = None;
        Self { level, at_ms, text }
    }
}

impl Subject {
    /// Whether a socket or an identity is given.
    pub(super) fn names_client(&self) -> bool {
        self.socket.is_some() || self.identity.is_some()
    }
}

impl ExplainQuery {
    /// Returns the path of the API request for this query.
    pub(super) fn path(&self) -> String {
        let subject = &self.subject;
        let socket = subject.socket.map(|id| id.to_string());
        let offset = subject.offset.map(|offset| offset.to_string());
        let subject = [&socket, &subject.identity, &offset, &subject.key];
        explain_path(&self.namespace, subject.map(Option::as_deref))
    }
}

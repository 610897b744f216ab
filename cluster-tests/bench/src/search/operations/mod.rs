//! The operations from which a plan chooses. Each one generates the requests for one turn.
//!
//! - `admin`: the status and admin routes of the HTTP API.
//! - `api`: its other routes.
//! - `clients`: connects, disconnects and the events of the built-in handler.

mod admin;
pub(super) mod api;
pub(super) mod clients;

use std::fmt;

use super::ledger::Published;
use super::scene::Turn;
use super::sizes::Dimension;
use crate::search::client::Payload;

/// What the driver does. A client's action uses the connection of the turn.
pub(super) enum Action {
    /// Starts a new session, with these further fields in `auth`.
    Connect(String),
    /// Breaks the connection, and resumes the session from its start.
    Resume,
    Break,
    Disconnect,
    /// Sends `token` with the user's token.
    Renew,
    /// Joins this room with a room token.
    JoinWithToken(String),
    Emit(Payload),
    Get(String),
    Post(&'static str, String),
    /// Deletes the event that the previous request has published.
    DeletePublished,
    /// Reads the event that the previous request has published.
    ReadPublished,
    /// Opens an event stream, which stays open.
    Follow(String),
}

pub(super) struct Request {
    pub(super) action: Action,
    /// The event that an acknowledgement promises to store.
    pub(super) published: Option<Published>,
    /// How many events, keys, room names and sessions the request can add to the state.
    pub(super) additions: u64,
}

impl From<Action> for Request {
    fn from(action: Action) -> Self {
        Self {
            action,
            published: None,
            additions: 0,
        }
    }
}

impl Action {
    fn adding(self, additions: u64) -> Request {
        Request {
            additions,
            ..self.into()
        }
    }
}

/// What receives data, or changes, because of a request. The budget needs this.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Reach {
    Caller,
    /// The caller, which receives a page.
    Page,
    /// The connections that watch the presence of the caller's rooms.
    Watchers,
    Room,
    Namespace,
    /// The rooms of a team's connections.
    Memberships,
}

type Generator = fn(&Turn<'_>) -> Vec<Request>;

#[derive(Debug)]
pub(super) struct Operation {
    /// The client's event, or the method and the path.
    pub(super) subject: &'static str,
    variant: &'static str,
    pub(super) generate: Generator,
    /// How likely a plan chooses the operation.
    pub(super) weight: u32,
    /// The most requests that real use would send in a few seconds.
    pub(super) most: u64,
    pub(super) reach: Reach,
    pub(super) uses: &'static [Dimension],
    /// The dimension that must be large if the operation is to fill the state.
    pub(super) fills_by: Option<Dimension>,
    pub(super) grows_sessions: bool,
    /// Whether the operation needs earlier events.
    pub(super) replays: bool,
    /// Whether the request is invalid on purpose.
    pub(super) must_fail: bool,
}

impl Operation {
    const fn new(subject: &'static str, variant: &'static str, generate: Generator) -> Self {
        Self {
            subject,
            variant,
            generate,
            weight: 1,
            most: u64::MAX,
            reach: Reach::Caller,
            uses: &[],
            fills_by: None,
            grows_sessions: false,
            replays: false,
            must_fail: false,
        }
    }

    const fn drawn(self, weight: u32, reach: Reach, uses: &'static [Dimension]) -> Self {
        Self {
            weight,
            reach,
            uses,
            ..self
        }
    }

    const fn at_most(self, most: u64) -> Self {
        Self { most, ..self }
    }

    const fn filling(self, dimension: Dimension) -> Self {
        Self {
            fills_by: Some(dimension),
            ..self
        }
    }

    const fn growing_sessions(self) -> Self {
        Self {
            grows_sessions: true,
            ..self
        }
    }

    const fn replaying(self) -> Self {
        Self {
            replays: true,
            ..self
        }
    }

    const fn failing(self) -> Self {
        Self {
            must_fail: true,
            ..self
        }
    }

    pub(super) fn is_for_clients(&self) -> bool {
        !self.subject.contains('/')
    }
}

impl fmt::Display for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.variant {
            "" => f.write_str(self.subject),
            variant => write!(f, "{} ({variant})", self.subject),
        }
    }
}

pub(super) fn all() -> impl Iterator<Item = &'static Operation> {
    [api::ALL, admin::ALL, clients::ALL].into_iter().flatten()
}

fn get(target: String) -> Vec<Request> {
    vec![Action::Get(target).into()]
}

fn post(path: &'static str, body: String) -> Vec<Request> {
    vec![Action::Post(path, body).into()]
}

//! Describes where a session is connected and which events it has received.

use std::collections::BTreeMap;

use futures_util::future::join_all;
use roomcast_cluster::{Cluster, may_exceed_parser};
use roomcast_proto::offset::Offset;
use roomcast_state::{Event, Fate, Presence, Session, StateView};
use roomcast_types::ids::{Position, SocketId};
use roomcast_types::limits;
use serde::Deserialize;

use super::explanation::{Line, Severity};
use super::local_sockets::{self, SocketProgress};
use super::remote;

/// Counting of undelivered events stops here, and the text says "at least".
const MISSING_COUNTED_MAX: usize = 1_000;
/// The maximum number of rooms listed for a session.
const ROOMS_NAMED_MAX: usize = 20;
const UNDELIVERABLE: &str =
    "its client's parser or link cannot take the event, so it is told of a gap";

/// The delivery progress of sockets as reported by their nodes, or the reason why it is unknown.
pub(super) struct ProgressReports(BTreeMap<SocketId, Result<SocketProgress, String>>);

/// The response to `GET /v1/slow`.
#[derive(Deserialize)]
struct SlowResponse {
    slow: Vec<SocketProgress>,
}

impl ProgressReports {
    /// Queries the nodes of the first connected sessions. The queries run concurrently, so that an
    /// unresponsive node does not hold up the others.
    pub(super) async fn of(cluster: &Cluster, view: &StateView, sessions: &[&Session]) -> Self {
        let connected = sessions.iter().filter(|session| view.is_connected(session));
        let queries = connected.take(limits::EXPLAINED_ASKED_MAX);
        let queries = queries
            .map(|session| async { (session.id, query_progress(cluster, view, session).await) });
        Self(join_all(queries).await.into_iter().collect())
    }

    pub(super) fn get(&self, id: SocketId) -> Result<&SocketProgress, &str> {
        match self.0.get(&id) {
            Some(progress) => progress.as_ref().map_err(String::as_str),
            None => Err("the socket's node was not queried"),
        }
    }
}

/// Queries the node of a connected session for the socket's delivery progress.
async fn query_progress(
    cluster: &Cluster,
    view: &StateView,
    session: &Session,
) -> Result<SocketProgress, String> {
    let node = view
        .node_of(session)
        .ok_or("the socket's node is not registered")?;
    let socket = if node == cluster.consensus().node_id() {
        local_sockets::socket(cluster, session.id).await
    } else {
        let path = format!("/v1/slow?socket={}", session.id);
        let response = remote::query_one::<SlowResponse>(cluster, node, &path).await;
        response.map_err(|error| error.describe(&[]))?.slow.pop()
    };
    socket.ok_or_else(|| format!("node {node} no longer has the socket"))
}

/// A statement about the delivery to one session.
pub(super) struct Finding {
    pub(super) level: Severity,
    pub(super) text: String,
    /// Why the delivery is unknown, if it is.
    pub(super) unknown: Option<String>,
}

impl Finding {
    pub(super) fn line(&self) -> Line {
        Line::now(self.level, self.text.clone())
    }
}

/// The delivery status of one session at one moment.
pub(super) struct DeliveryStatus<'a> {
    pub(super) view: &'a StateView,
    pub(super) session: &'a Session,
    /// The progress that the session's node reports, or the reason why it is unknown.
    pub(super) progress: Result<&'a SocketProgress, &'a str>,
    pub(super) now_ms: u64,
}

impl DeliveryStatus<'_> {
    /// Describes the session's node and rooms.
    pub(super) fn location(&self) -> Line {
        let (who, rooms) = (name(self.session), self.rooms());
        let node = self.view.node_of(self.session);
        let state = match (self.session.presence, node) {
            (Presence::Connected, Some(node)) => format!("is connected to node {node}"),
            (Presence::Connected, None) => "has just lost its node".to_owned(),
            (Presence::Away { expires_us }, _) => {
                let log_time_us = self.view.log_time_at(self.now_ms);
                let left = expires_us.saturating_sub(log_time_us) / 1_000_000;
                format!("is disconnected and can resume for another {left} s")
            }
        };
        Line::now(Severity::Info, format!("{who} {state}, in {rooms}"))
    }

    fn known(&self, level: Severity, text: &str) -> Finding {
        Finding {
            level,
            text: format!("{} {text}", name(self.session)),
            unknown: None,
        }
    }

    fn unknown(&self, events: &str, why: &str) -> Finding {
        let who = name(self.session);
        Finding {
            level: Severity::Warning,
            text: format!("it is unknown whether {who} was sent {events}: {why}"),
            unknown: Some(why.to_owned()),
        }
    }

    /// Describes the session's unconfirmed events; `None` if the Raft log shows that there are
    /// none.
    pub(super) fn undelivered(&self) -> Option<Finding> {
        let cursor = self.view.cursor(&self.session.id).unwrap_or_default();
        let limit = MISSING_COUNTED_MAX;
        let missing = self.view.owed_count(self.session, cursor, limit);
        let events = match missing {
            0 => return None,
            1 => "1 event".to_owned(),
            MISSING_COUNTED_MAX => format!("at least {missing} events"),
            _ => format!("{missing} events"),
        };
        let (level, text) = match self.progress {
            _ if !self.view.is_connected(self.session) => match self.view.is_lost(self.session) {
                true => (
                    Severity::Error,
                    "cannot resume: events that it missed are no longer retained".into(),
                ),
                false => (
                    Severity::Warning,
                    format!("will receive up to {events} when its client reconnects"),
                ),
            },
            Err(why) => return Some(self.unknown(&events, why)),
            Ok(progress) if !progress.live => (
                Severity::Warning,
                format!("has fallen behind and is replaying up to {events} from the Raft log"),
            ),
            Ok(_) if self.session.manual => (
                Severity::Info,
                format!("was sent {events} that its application has not acknowledged"),
            ),
            Ok(_) => (
                Severity::Info,
                format!(
                    "was sent the last {events}; the Raft log records the delivery within two \
                     minutes"
                ),
            ),
        };
        Some(self.known(level, &text))
    }

    fn rooms(&self) -> String {
        let own = self.session.id.to_string();
        let rooms = self.session.rooms().filter(|room| ***room != *own);
        let mut rooms: Vec<&str> = rooms.map(|room| &**room).collect();
        let more = rooms.len().saturating_sub(ROOMS_NAMED_MAX);
        rooms.truncate(ROOMS_NAMED_MAX);
        match (rooms.is_empty(), more) {
            (true, _) => "no room".to_owned(),
            (false, 0) => rooms.join(", "),
            (false, more) => format!("{} and {more} more", rooms.join(", ")),
        }
    }

    /// Describes whether the session received an event, and if not, why.
    pub(super) fn event_delivery(&self, event: &Event) -> Finding {
        let (rooms, except) = (&event.rooms, &event.except);
        let fate = self.view.fate(self.session, event.position, rooms, except);
        let not = |why: String| (Severity::Error, format!("did not receive the event: {why}"));
        let (level, text) = match fate {
            Fate::Owed { .. } if self.cannot_receive(event) => not(UNDELIVERABLE.into()),
            Fate::Owed { acknowledged: true } => confirmed(),
            Fate::Owed { .. } if !self.view.is_connected(self.session) => self.away(),
            Fate::Owed { .. } => match self.progress {
                Ok(progress) => {
                    describe_progress(progress, self.view.numbering().offset(event.position))
                }
                Err(why) => return self.unknown("the event", why),
            },
            Fate::Early | Fate::JoinedLater(_) if self.has_failed_on(event) => {
                not(UNDELIVERABLE.into())
            }
            Fate::Early => not("it connected later, as a new session".into()),
            Fate::Excepted(room) => not(format!("it was in {room}, which the event excludes")),
            Fate::JoinedLater(room) => not(format!("it joined {room} later")),
            Fate::LeftBefore(room) => not(format!("it had already left {room}")),
            Fate::Elsewhere => not("it was in none of the event's rooms".into()),
        };
        self.known(level, &text)
    }

    fn cannot_receive(&self, event: &Event) -> bool {
        let failures = self.session.delivery_failures();
        self.has_failed_on(event)
            || failures.is_some_and(|it| it.has_strict_parser()) && may_exceed_parser(event)
    }

    fn has_failed_on(&self, event: &Event) -> bool {
        let failures = self.session.delivery_failures();
        failures.is_some_and(|it| it.undeliverable().any(|at| at == event.position))
    }

    /// Describes each event that the session's client has failed to receive.
    pub(super) fn undeliverable(&self, offset_of: impl Fn(Position) -> Offset) -> Vec<Line> {
        let failures = self.session.delivery_failures().into_iter();
        let line = |position| {
            let (who, offset) = (name(self.session), offset_of(position));
            let text =
                format!("{who} did not receive the event at offset {offset}: {UNDELIVERABLE}");
            Line::now(Severity::Error, text)
        };
        failures
            .flat_map(|it| it.undeliverable())
            .map(line)
            .collect()
    }

    fn away(&self) -> (Severity, String) {
        match self.view.is_lost(self.session) {
            true => (
                Severity::Error,
                "is disconnected and cannot resume: other events that it missed are no longer \
                 retained"
                    .into(),
            ),
            false => (
                Severity::Warning,
                "is disconnected: it will receive the event when its client reconnects".into(),
            ),
        }
    }
}

/// Describes a connected socket's progress with an event.
fn describe_progress(progress: &SocketProgress, event: Offset) -> (Severity, String) {
    match progress.has(event) {
        (_, true) => confirmed(),
        (true, false) => (
            Severity::Info,
            "was sent the event; its client confirms that within one ping interval".into(),
        ),
        (false, false) => (
            Severity::Warning,
            "has not been sent the event yet: it has fallen behind and is replaying from the Raft \
             log"
            .into(),
        ),
    }
}

fn confirmed() -> (Severity, String) {
    (
        Severity::Info,
        "received the event: its client has confirmed it".into(),
    )
}

fn name(session: &Session) -> String {
    describe_socket(session.id, session.identity.as_deref())
}

/// Formats a socket's id and identity for use in a sentence.
pub(super) fn describe_socket(socket: SocketId, identity: Option<&str>) -> String {
    match identity {
        Some(identity) => format!("socket {socket} ({identity})"),
        None => format!("socket {socket}"),
    }
}

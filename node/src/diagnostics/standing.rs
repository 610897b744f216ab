//! How a session stands now, and what it has of an event.

use std::collections::BTreeMap;

use futures_util::future::join_all;
use serde::Deserialize;

use super::everywhere;
use super::explain::{Line, Weight};
use super::story::{self, SlowSocket};
use crate::adapter::Adapter;
use roomcast_core::ids::{Position, SocketId};
use roomcast_core::limits;
use roomcast_state::{Event, Fate, GroupState, Presence, Session};

/// Events that are counted as missing at a client; beyond, it is "at least".
const MISSING_COUNTED_MAX: usize = 1_000;
/// Rooms that are named.
const ROOMS_NAMED_MAX: usize = 20;

/// What their nodes say of some sockets, or why that is unknown.
pub(super) struct Whereabouts(BTreeMap<SocketId, Result<SlowSocket, String>>);

/// `GET /v1/slow`.
#[derive(Deserialize)]
struct Slow {
    slow: Vec<SlowSocket>,
}

impl Whereabouts {
    /// Asks for the first of them, all at once: a node that is silent must not hold up the answer.
    pub(super) async fn of(adapter: &Adapter, view: &GroupState, sessions: &[Session]) -> Self {
        let connected = sessions.iter().filter(|session| session.is_connected());
        let asked = connected.take(limits::EXPLAINED_ASKED_MAX);
        let asked = asked.map(|session| async { (session.id, ask(adapter, view, session).await) });
        Self(join_all(asked).await.into_iter().collect())
    }

    pub(super) fn get(&self, id: SocketId) -> Result<&SlowSocket, &str> {
        match self.0.get(&id) {
            Some(place) => place.as_ref().map_err(String::as_str),
            None => Err("its node was not asked"),
        }
    }
}

/// Asks the node of a connected session how far its socket is.
async fn ask(
    adapter: &Adapter,
    view: &GroupState,
    session: &Session,
) -> Result<SlowSocket, String> {
    let node = view.node_of(session).ok_or("its node is not registered")?;
    let socket = if node == adapter.consensus().node_id() {
        story::socket(adapter, session.id).await
    } else {
        let path = format!("/v1/slow?socket={}", session.id);
        let answer = everywhere::ask_one::<Slow>(adapter, node, &path).await;
        answer.map_err(|unreached| unreached.message)?.slow.pop()
    };
    socket.ok_or_else(|| format!("node {node} no longer has the socket"))
}

/// A statement about the delivery to one session.
pub(super) struct Finding {
    pub(super) level: Weight,
    pub(super) text: String,
    /// Why the delivery is unknown, if it is.
    pub(super) unknown: Option<String>,
}

impl Finding {
    pub(super) fn line(&self) -> Line {
        Line::now(self.level, self.text.clone())
    }
}

/// One session at a moment.
pub(super) struct Standing<'a> {
    pub(super) view: &'a GroupState,
    pub(super) session: &'a Session,
    /// What its node says of it, or why that is unknown.
    pub(super) place: Result<&'a SlowSocket, &'a str>,
    pub(super) now_ms: u64,
}

impl Standing<'_> {
    /// Where it is.
    pub(super) fn location(&self) -> Line {
        let (who, rooms) = (name(self.session), self.rooms());
        let node = self.view.node_of(self.session);
        let place = match (self.session.presence, node) {
            (Presence::Connected, Some(node)) => format!("is connected to node {node}"),
            (Presence::Connected, None) => "is connected".to_owned(),
            (Presence::Away { expires_us }, _) => {
                let log_time_us = self.view.log_time_at(self.now_ms);
                let left = expires_us.saturating_sub(log_time_us) / 1_000_000;
                format!("is away, and can be resumed for {left} s more")
            }
        };
        Line::now(Weight::Info, format!("{who} {place}, in {rooms}"))
    }

    fn known(&self, level: Weight, text: &str) -> Finding {
        Finding {
            level,
            text: format!("{} {text}", name(self.session)),
            unknown: None,
        }
    }

    fn unknown(&self, events: &str, why: &str) -> Finding {
        let who = name(self.session);
        Finding {
            level: Weight::Warning,
            text: format!("it is unknown whether {who} was sent {events}: {why}"),
            unknown: Some(why.to_owned()),
        }
    }

    /// What it lacks, unless the log shows that it has everything.
    pub(super) fn lack(&self) -> Option<Finding> {
        let cursor = self.view.cursor(&self.session.id).unwrap_or_default();
        let limit = MISSING_COUNTED_MAX;
        let missing = self.view.owed_count(self.session, cursor, limit);
        let events = match missing {
            0 => return None,
            1 => "1 event".to_owned(),
            MISSING_COUNTED_MAX => format!("at least {missing} events"),
            _ => format!("{missing} events"),
        };
        let (level, text) = match self.place {
            _ if !self.session.is_connected() => match self.view.is_lost(self.session) {
                true => (
                    Weight::Error,
                    "cannot resume: events that it missed are not retained".into(),
                ),
                false => (
                    Weight::Warning,
                    format!("gets up to {events} when its client comes back"),
                ),
            },
            Err(why) => return Some(self.unknown(&events, why)),
            Ok(place) if !place.live => (
                Weight::Warning,
                format!("does not keep up, and reads up to {events} from the log"),
            ),
            Ok(_) if self.session.manual => (
                Weight::Info,
                format!("was sent {events} that its program has not acknowledged"),
            ),
            Ok(_) => (
                Weight::Info,
                format!(
                    "was sent the last {events}; the log hears within two minutes that it has them"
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

    /// What became of an event for it.
    pub(super) fn became(&self, event: &Event) -> Finding {
        let (rooms, except) = (&event.rooms, &event.except);
        let fate = self.view.fate(self.session, event.position, rooms, except);
        let not = |why: String| (Weight::Error, format!("did not get it: {why}"));
        let (level, text) = match fate {
            Fate::Owed { acknowledged: true } => has_it(),
            Fate::Owed { .. } if !self.session.is_connected() => self.away(),
            Fate::Owed { .. } => match self.place {
                Ok(place) => progress(place, event.position),
                Err(why) => return self.unknown("the event", why),
            },
            Fate::Early => not("it connected later, as a new session".into()),
            Fate::Excepted(room) => not(format!("it was in {room}, which the event leaves out")),
            Fate::JoinedLater(room) => not(format!("it joined {room} later")),
            Fate::LeftBefore(room) => not(format!("it had left {room} before")),
            Fate::Elsewhere => not("it was in none of its rooms".into()),
        };
        self.known(level, &text)
    }

    fn away(&self) -> (Weight, String) {
        match self.view.is_lost(self.session) {
            true => (
                Weight::Error,
                "is disconnected and cannot resume: other events that it missed are not retained"
                    .into(),
            ),
            false => (
                Weight::Warning,
                "is away: it gets the event when its client comes back".into(),
            ),
        }
    }
}

/// How far a connected socket is with the event at `position`.
fn progress(place: &SlowSocket, position: Position) -> (Weight, String) {
    match place.has(position) {
        (_, true) => has_it(),
        (true, false) => (
            Weight::Info,
            "was sent it, and confirms that within a ping interval".into(),
        ),
        (false, false) => (
            Weight::Warning,
            "is owed it, and does not keep up: it reads from the log".into(),
        ),
    }
}

fn has_it() -> (Weight, String) {
    (Weight::Info, "has it: its client has confirmed it".into())
}

fn name(session: &Session) -> String {
    named(session.id, session.identity.as_deref())
}

/// A socket in a sentence.
pub(super) fn named(socket: SocketId, identity: Option<&str>) -> String {
    match identity {
        Some(identity) => format!("socket {socket} ({identity})"),
        None => format!("socket {socket}"),
    }
}

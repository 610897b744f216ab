//! Checks a namespace's lifecycle stream against what clients did to their sessions.
//!
//! A client knows when its session began, the offset of each acknowledged join and leave, and that
//! the session is over. An unacknowledged change may have been applied at most once. The stream
//! must report each of these facts exactly once, and nothing else.
//!
//! - `audit`: the checks.
//! - `report`: the counts and faults.

mod audit;
mod report;

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use parking_lot::Mutex;

pub use self::report::LifecycleReport;
use crate::client::{Signal, Tap};
use crate::offset::Offset;

/// A change of room membership that a client requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Change {
    /// The client joins the room.
    Join,
    /// The client leaves the room.
    Leave,
}

/// A lifecycle event of a session, as the stream reports it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SessionEvent {
    /// The session is new.
    Connected,
    /// The session joined this room.
    Joined(String),
    /// The session left this room.
    Left(String),
    /// The session lost its connection.
    Away,
    /// The session was recovered.
    Back,
    /// The session has ended.
    Disconnected,
    /// The session has ended because its resume window ran out.
    Expired,
    /// The session's data changed.
    Updated,
}

/// The content of a stream message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Content {
    /// A lifecycle event, with the socket id.
    Session(String, SessionEvent),
    /// Everything up to this offset has been reported.
    Mark,
    /// Some events between the previous message and this one are no longer retained.
    Gap,
}

/// One message of the stream.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Message {
    offset: Offset,
    /// Whether this is the last message with this offset.
    last: bool,
    told: Content,
}

/// Attempts at one change of one room.
#[derive(Debug, Default)]
struct Attempts {
    count: usize,
    /// The offsets of the acknowledged attempts.
    answered: Vec<Offset>,
}

impl Attempts {
    /// The number of attempts with an unknown outcome.
    fn open_count(&self) -> usize {
        self.count.saturating_sub(self.answered.len())
    }
}

/// A client's requests for one room.
#[derive(Debug, Default)]
struct RoomRequests {
    joins: Attempts,
    leaves: Attempts,
}

impl RoomRequests {
    fn attempts(&mut self, change: Change) -> &mut Attempts {
        match change {
            Change::Join => &mut self.joins,
            Change::Leave => &mut self.leaves,
        }
    }
}

#[derive(Debug)]
struct Session {
    /// The client that owns the session.
    client: usize,
    rooms: BTreeMap<String, RoomRequests>,
}

#[derive(Debug)]
struct Client {
    name: String,
    /// Socket ids, with the current one last.
    sessions: Vec<String>,
    /// Whether the client has left permanently.
    is_over: bool,
}

#[derive(Debug, Default)]
struct Record {
    clients: Vec<Client>,
    /// The sessions by socket id.
    sessions: HashMap<String, Session>,
    /// Connections whose client never learned whether they created a session.
    unanswered: usize,
    messages: Vec<Message>,
    /// The number of streams that the consumer opened.
    streams: u64,
    /// See [`Lifecycle::expect_own_rooms`].
    own_room_prefix: Option<String>,
}

impl Record {
    /// The requests for a room in one session of a client. Sessions are numbered from 1.
    fn wishes(&mut self, client: usize, session: usize, room: &str) -> Option<&mut RoomRequests> {
        let id = self.clients[client].sessions.get(session.checked_sub(1)?)?;
        let rooms = &mut self.sessions.get_mut(id)?.rooms;
        Some(rooms.entry(room.to_owned()).or_default())
    }
}

/// A handle to the record of a run; clones share it.
#[derive(Debug, Clone, Default)]
pub struct Lifecycle(Arc<Mutex<Record>>);

impl Lifecycle {
    /// An empty record.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Expects every session to join one room with this prefix without asking, and to stay in it.
    /// The policy's permission `joined` has that effect.
    pub fn expect_own_rooms(&self, prefix: &str) {
        self.0.lock().own_room_prefix = Some(prefix.to_owned());
    }

    /// Registers a client.
    #[must_use]
    pub fn client(&self, name: &str) -> usize {
        let mut register = self.0.lock();
        register.clients.push(Client {
            name: name.to_owned(),
            sessions: Vec::new(),
            is_over: false,
        });
        register.clients.len() - 1
    }

    /// Records that a client has a new session.
    pub fn connected(&self, client: usize, id: &str) {
        let mut register = self.0.lock();
        register.clients[client].sessions.push(id.to_owned());
        let rooms = BTreeMap::new();
        register
            .sessions
            .insert(id.to_owned(), Session { client, rooms });
    }

    /// Returns a tap for the signals of a registered client.
    #[must_use]
    pub fn tap(&self, client: usize) -> Tap {
        let lifecycle = self.clone();
        Arc::new(move |signal: &Signal| {
            if let Signal::Connected {
                id,
                recovered: false,
                ..
            } = signal
            {
                lifecycle.connected(client, id);
            }
        })
    }

    /// Records that a client is about to request a change in its current session.
    pub fn asking(&self, client: usize, change: Change, room: &str) {
        let mut register = self.0.lock();
        let present = register.clients[client].sessions.len();
        if let Some(wishes) = register.wishes(client, present, room) {
            wishes.attempts(change).count += 1;
        }
    }

    /// Records the acknowledgement of a change in a client's session. Sessions are numbered from 1.
    pub fn answered(
        &self,
        (client, session): (usize, u64),
        change: Change,
        room: &str,
        offset: Offset,
    ) {
        let mut register = self.0.lock();
        let session = usize::try_from(session).expect("sessions are few");
        if let Some(wishes) = register.wishes(client, session, room) {
            wishes.attempts(change).answered.push(offset);
        }
    }

    /// Records that a client leaves permanently. Its session must end, now or by expiry.
    pub fn closing(&self, client: usize) {
        self.0.lock().clients[client].is_over = true;
    }

    /// Records connections of clients without a session that were lost before the CONNECT response.
    /// Each may have created a session that no client knows.
    pub fn unanswered(&self, count: usize) {
        self.0.lock().unanswered += count;
    }

    /// Records that the consumer opened a stream.
    pub fn followed(&self) {
        self.0.lock().streams += 1;
    }

    /// Records a stream message. If `last` is set, the consumer resumes after `offset`.
    pub fn told(&self, offset: Offset, last: bool, told: Content) {
        self.0.lock().messages.push(Message { offset, last, told });
    }

    /// All stream messages in order, except marks.
    #[must_use]
    pub fn story(&self) -> Vec<(Offset, Content)> {
        let register = self.0.lock();
        let told = register.messages.iter().map(|m| (m.offset, m.told.clone()));
        told.filter(|(_, told)| *told != Content::Mark).collect()
    }

    /// Checks the record so far. Messages still in flight count as lost.
    #[must_use]
    pub fn audit(&self) -> LifecycleReport {
        audit::audit(&self.0.lock())
    }
}

#[cfg(test)]
mod tests;

//! The effects of applying an entry, which this node's fan-out reads in order.
//!
//! - `event`, `source`: a published event, and its publisher.
//! - `recipients`: the sockets that are expected to acknowledge a broadcast.
//! - `recent_requests`: recent broadcasts with acknowledgements, for sockets that move.
//! - `encoding`: effects and results in snapshots and in messages.

mod encoding;
mod event;
mod recent_requests;
mod recipients;
mod source;

use std::sync::Arc;

use bytes::Bytes;
use roomcast_types::ids::{GroupId, Incarnation, NodeId, Pid, Position, SocketId};

pub use self::event::{AckRequest, Event};
pub use self::recent_requests::RecentRequests;
pub use self::recipients::Recipients;
pub use self::source::Source;
use crate::fences::Fence;

/// One consequence of an entry. An operation's effects precede its [`Effect::Op`].
#[derive(Debug, Clone)]
pub enum Effect {
    /// A socket joined rooms. On connect, these include its private room.
    Joined {
        position: Position,
        socket: SocketId,
        owner: Incarnation,
        namespace: Arc<str>,
        rooms: Vec<Arc<str>>,
    },
    /// A socket left rooms.
    Left {
        position: Position,
        socket: SocketId,
        owner: Incarnation,
        namespace: Arc<str>,
        rooms: Vec<Arc<str>>,
    },
    /// An event was published.
    Published(Arc<Event>),
    /// A resume took `socket` over. `owner` and `generation` are the previous ones; that owner
    /// stops delivering at this position and closes the connection.
    Fenced {
        position: Position,
        socket: SocketId,
        owner: Incarnation,
        generation: u64,
        /// Whether a newer client took a durable subscriber from the connection.
        is_takeover: bool,
    },
    /// The server disconnected a socket. `owner` notifies the client, and also closes the
    /// connection if `close` is set. [`Effect::Ended`] follows.
    Kicked {
        position: Position,
        socket: SocketId,
        owner: Incarnation,
        close: bool,
    },
    /// The token of a connected session was revoked. `owner` stops delivering at this position and
    /// closes the connection. [`Effect::Ended`] follows, or [`Effect::WentAway`] for a room token.
    Revoked {
        position: Position,
        socket: SocketId,
        owner: Incarnation,
    },
    /// A session, connected or away, was evicted by a newer session of the same identity. A
    /// connected client is notified. [`Effect::Ended`] follows.
    CrowdedOut {
        position: Position,
        socket: SocketId,
        owner: Incarnation,
    },
    /// The namespace of a connected session has a fence. `owner` stops delivering at this position
    /// and notifies the client. [`Effect::WentAway`] or [`Effect::Ended`] follows.
    Excluded {
        position: Position,
        socket: SocketId,
        owner: Incarnation,
        fence: Fence,
    },
    /// A session lost its transport (by its own `Away` operation). It can still resume and receive
    /// the events that it misses.
    WentAway {
        position: Position,
        socket: SocketId,
        owner: Incarnation,
    },
    /// A session ended, by a disconnect or because it `expired`. If a durable subscriber exceeded a
    /// `limit`, `owner` stops delivering at this position and closes the connection.
    Ended {
        position: Position,
        socket: SocketId,
        owner: Incarnation,
        namespace: Arc<str>,
        expired: bool,
        limit: Option<SubscriberLimit>,
    },
    /// A session ended while it was away. `runner` must notify the application: it is the last
    /// owner if that is still registered, otherwise the producer with the lowest node id.
    Expired {
        position: Position,
        runner: Incarnation,
        session: ExpiredSession,
    },
    /// The event at `position` was dropped, because no member has its payload.
    Lost {
        position: Position,
        namespace: Arc<str>,
        rooms: Vec<Arc<str>>,
    },
    /// The outcome of one operation of a batch.
    Op {
        incarnation: Incarnation,
        sequence: u64,
        op: u32,
        position: Position,
        result: OpResult,
    },
    /// The entry has applied only a part of a batch. The batch continues when it is sent again.
    Suspended {
        incarnation: Incarnation,
        sequence: u64,
    },
    /// A batch was neither the next in sequence nor a repeat. None of it was applied.
    Gap {
        incarnation: Incarnation,
        sequence: u64,
        expected: u64,
    },
    /// A batch came from an incarnation that is not registered. None of it was applied.
    UnknownProducer {
        incarnation: Incarnation,
        sequence: u64,
    },
    /// An incarnation was registered and may now submit batches.
    Registered {
        node: NodeId,
        incarnation: Incarnation,
    },
    /// An incarnation was detached. All its sessions are away, and its later batches are rejected.
    Detached {
        position: Position,
        node: NodeId,
        incarnation: Incarnation,
    },
    /// The group was bootstrapped and has its epoch.
    Founded { epoch: u64, group: GroupId },
}

/// The evictions of one entry that shorten the resume window, the key window or a room rule.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct WindowCuts {
    /// Evicted events that were younger than the resume window.
    pub events: usize,
    /// Evicted events that a room rule would have retained.
    pub extended: usize,
    /// Evicted idempotency keys.
    pub keys: usize,
    /// One of their namespaces; `None` if there were no such evictions.
    pub namespace: Option<Arc<str>>,
}

impl WindowCuts {
    pub(crate) fn add(&mut self, namespace: &Arc<str>, cuts: &Self) {
        self.events += cuts.events;
        self.extended += cuts.extended;
        self.keys += cuts.keys;
        if cuts.events + cuts.extended + cuts.keys > 0 {
            self.namespace.get_or_insert_with(|| Arc::clone(namespace));
        }
    }
}

/// The outcome of a join that asked for a replay.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JoinOutcome {
    /// The events after this position follow. Without a replay, it is the position of the join.
    pub start: Position,
    /// Whether all requested events were retained.
    pub complete: bool,
    /// The sessions that have something to replay, with their owners.
    pub replaying: Vec<(SocketId, Incarnation)>,
}

/// A session that ended while it was away.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ExpiredSession {
    /// The socket's id.
    pub id: SocketId,
    /// The namespace, with its leading slash.
    pub namespace: Arc<str>,
    /// The authenticated identity, if any.
    pub identity: Option<Arc<str>>,
    /// The session's data: JSON, or empty.
    pub data: Bytes,
}

/// The outcome of one operation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum OpResult {
    /// The operation was applied at its position.
    Done,
    /// The operation is a join that asked for a replay, and was applied.
    Joined(JoinOutcome),
    /// The operation is a publish with a known idempotency key. The original is at `first`.
    Duplicate { first: Position },
    /// The operation is a resume, with this verdict.
    Resume(Verdict),
    /// The operation was not applied.
    Refused(Refusal),
}

impl OpResult {
    /// Returns the part that the state stores, and that a repeated batch reports. A repeat starts
    /// no replay and announces no loss.
    #[must_use]
    pub fn stored(&self) -> Self {
        let mut stored = match self {
            Self::Joined(_) => Self::Done,
            other => other.clone(),
        };
        if let Self::Resume(Verdict::Recovered { loss, .. }) = &mut stored {
            *loss = None;
        }
        stored
    }
}

/// The outcome of a resume.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Verdict {
    /// The session continues under a new generation. Its events after `start` are replayed.
    Recovered {
        /// The socket's unchanged id.
        socket: SocketId,
        /// The session's unchanged pid, which a client that resumes by name does not know. `None`
        /// if the verdict was recorded by a build without durable subscribers.
        pid: Option<Pid>,
        /// The generation to use from now on.
        generation: u64,
        /// Where the replay starts (exclusive).
        start: Position,
        /// The rooms that the session is in at this position.
        rooms: Vec<Arc<str>>,
        /// Set if a durable subscriber may not know yet that it has lost events.
        loss: Option<ResumeRefusal>,
    },
    /// Nothing changed. The client must start a new session.
    NotRecovered(ResumeRefusal),
}

/// Why a session was not recovered. Clients receive these reasons
/// (docs/internals/design.md, "Resume").
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ResumeRefusal {
    /// There is no such session.
    Unknown,
    /// The session's resume window ran out.
    Expired,
    /// An event addressed to the session was dropped, or a restore discarded part of the session's
    /// history.
    Dropped,
    /// The session belongs to another identity.
    OtherIdentity,
    /// The offset is unreadable, or later than this position.
    Invalid,
    /// The durable subscriber with this name exceeded a limit and was ended.
    Limit,
}

impl ResumeRefusal {
    /// Returns the reason code used on the wire and in metrics.
    #[must_use]
    pub const fn word(self) -> &'static str {
        match self {
            Self::Unknown => "unknown",
            Self::Expired => "expired",
            Self::Dropped => "dropped",
            Self::OtherIdentity => "other_identity",
            Self::Invalid => "invalid",
            Self::Limit => "limit",
        }
    }
}

/// Why an operation was not applied.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Refusal {
    /// The session was taken over (the operation has an older generation) or does not exist.
    Stale,
    /// The idempotency key was already used with a different body.
    KeyReused,
    /// The operation exceeds a limit, such as the number of rooms or the length of a name.
    Limit,
    /// The event is larger than `event_bytes_max`.
    TooLarge,
    /// The operation is malformed. A correct node never submits such an operation.
    Invalid,
    /// The operation would create a namespace, but `namespaces_max` already exist.
    NamespacesFull,
    /// The operation would create a durable subscriber, but the namespace already has
    /// `subscribers_max`.
    SubscribersFull,
    /// The client's token was revoked.
    TokenRevoked,
    /// The identity already has the maximum number of sessions in the namespace.
    TooManySessions,
    /// The group already stores the maximum number of revocations.
    RevocationsFull,
    /// The namespace or the identity has used up its share of the memory.
    Overloaded,
    /// The namespace accepts no operations.
    Fenced(Fence),
    /// A publish that must precede this one has not been applied.
    OutOfOrder,
    /// A retry is so old that its idempotency key may have been forgotten.
    KeyExpired,
}

/// Which limit ended a durable subscriber.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SubscriberLimit {
    /// The subscriber was away for too long.
    Window,
    /// Too many events were pinned for the subscriber.
    Events,
    /// Too many bytes were pinned for the subscriber.
    Bytes,
}

impl SubscriberLimit {
    /// Returns the label value used in metrics.
    #[must_use]
    pub const fn word(self) -> &'static str {
        match self {
            Self::Window => "window",
            Self::Events => "events",
            Self::Bytes => "bytes",
        }
    }
}

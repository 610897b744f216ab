//! Queries of sessions, lists of sockets, and revocations.

use std::sync::Arc;

use roomcast_proto::command::Token;
use roomcast_types::ids::{Incarnation, NodeId, Pid, Position, SocketId};
use roomcast_types::limits::PAGE_BYTES_MAX;

use crate::access::{RevocationExtent, Revoked};
use crate::format::{wire_enum, wire_struct};
use crate::group::StateView;
use crate::records::{CompactRecord, LifecycleKind, LifecycleRecord};
use crate::sessions::Session;

/// The approximate size of a socket in a list, without its identity, data and rooms.
const SOCKET_BYTES: usize = 128;

impl StateView {
    /// Returns a session, connected or away.
    #[must_use]
    pub fn session_by_id(&self, id: &SocketId) -> Option<&Session> {
        self.sessions.get(id).map(AsRef::as_ref)
    }

    /// Iterates over all sessions, including away ones, in order of id.
    pub fn sessions(&self) -> impl Iterator<Item = &Session> {
        self.sessions.iter().map(AsRef::as_ref)
    }

    /// Returns the connected sessions of an incarnation, sorted by id.
    #[must_use]
    pub fn sessions_of(&self, incarnation: Incarnation) -> Vec<SocketId> {
        let producer = self.producers.get(incarnation);
        producer.map_or(Vec::new(), |producer| {
            producer.sessions.iter().copied().collect()
        })
    }

    /// Iterates over an identity's sessions in a namespace, oldest first.
    pub fn sessions_of_identity(
        &self,
        namespace: &str,
        identity: &str,
    ) -> impl Iterator<Item = &Session> {
        let ids = self.sessions.lookup().of_identity_in(identity, namespace);
        ids.filter_map(|id| self.session_by_id(&id))
    }

    /// Returns the node that holds or last held a session's connection, or `None` if that
    /// incarnation was detached.
    #[must_use]
    pub fn node_of(&self, session: &Session) -> Option<NodeId> {
        let producer = self.producers.get(session.owner)?;
        Some(producer.node)
    }

    /// Iterates over the retained lifecycle records, in log order.
    pub fn records(&self) -> impl DoubleEndedIterator<Item = LifecycleRecord> {
        self.records.retained().iter().map(CompactRecord::expand)
    }

    /// Whether a token of this identity was revoked.
    #[must_use]
    pub fn is_revoked(&self, identity: Option<&str>, token: &Token) -> bool {
        self.access.check_token(identity, Some(token)).is_err()
    }
}

/// Finds one session, connected or away.
#[derive(Debug, Clone)]
pub enum FindSession {
    /// By its socket's id.
    Id(SocketId),
    /// By the secret that its client resumes with.
    Pid(Pid),
    /// By the name of a durable subscriber.
    Subscriber {
        namespace: Arc<str>,
        identity: Option<String>,
        name: String,
    },
}

wire_enum! {
    FindSession { 0 => Id(id), 1 => Pid(pid), 2 => Subscriber { namespace, identity, name } }
}

impl FindSession {
    pub(super) fn read(&self, state: &StateView) -> Option<Arc<Session>> {
        let id = match self {
            Self::Id(id) => *id,
            Self::Pid(pid) => state.sessions.by_pid(pid)?.id,
            Self::Subscriber {
                namespace,
                identity,
                name,
            } => {
                state
                    .subscriber_named(namespace, identity.as_deref(), name)?
                    .id
            }
        };
        state.sessions.get(&id).cloned()
    }
}

/// Lists a page of [`StateView::search_targets`], and returns the `after` of the next page. The
/// page stays within [`PAGE_BYTES_MAX`], except that it always includes its first socket.
#[derive(Debug, Clone)]
pub struct Sockets {
    pub namespace: Arc<str>,
    pub rooms: Vec<String>,
    pub except: Vec<String>,
    pub search: String,
    pub after: Option<SocketId>,
    pub limit: usize,
}

/// One socket of a [`Sockets`] page.
#[derive(Debug, Clone)]
pub struct ListedSocket {
    pub session: Arc<Session>,
    /// See [`StateView::is_connected`].
    pub connected: bool,
    /// See [`StateView::node_of`].
    pub node: Option<NodeId>,
}

wire_struct! { Sockets { namespace, rooms, except, search, after, limit } }
wire_struct! { ListedSocket { session, connected, node } }

impl Sockets {
    pub(super) fn read(&self, state: &StateView) -> (Vec<ListedSocket>, Option<SocketId>) {
        let (names, count) = ((&*self.rooms, &*self.except), self.limit.saturating_add(1));
        let found = state.search_targets(&self.namespace, names, &self.search, self.after, count);
        let (mut page, mut bytes, mut last) = (Vec::new(), 0, None);
        for session in found {
            let identity = session.identity.as_deref().map_or(0, str::len);
            let rooms: usize = session.rooms().map(|room| room.len() + 3).sum();
            bytes += SOCKET_BYTES + identity + session.data.len() + rooms;
            if (page.len() == self.limit || bytes > PAGE_BYTES_MAX) && last.is_some() {
                return (page, last);
            }
            last = Some(session.id);
            page.push(ListedSocket {
                session: Arc::clone(&state.sessions[&session.id]),
                connected: state.is_connected(session),
                node: state.node_of(session),
            });
        }
        (page, None)
    }
}

/// Lists the first connected sessions of all namespaces, in order of id.
#[derive(Debug, Clone, Copy)]
pub struct ConnectedSessions {
    pub limit: usize,
}

wire_struct! { ConnectedSessions { limit } }

impl ConnectedSessions {
    pub(super) fn read(self, state: &StateView) -> Vec<Arc<Session>> {
        let connected = state.sessions.iter().filter(|it| state.is_connected(it));
        connected.take(self.limit).cloned().collect()
    }
}

/// Lists the newest lifecycle records after a position, oldest first. A record of a connect, a
/// resume or an update comes with its session, if that still exists.
#[derive(Debug, Clone, Copy)]
pub struct RecentRecords {
    pub after: Position,
    pub limit: usize,
}

wire_struct! { RecentRecords { after, limit } }

impl RecentRecords {
    pub(super) fn read(self, state: &StateView) -> Vec<(LifecycleRecord, Option<Arc<Session>>)> {
        use LifecycleKind::{Back, Connected, Updated};

        let with_session = |record: LifecycleRecord| {
            let session = state.sessions.get(&record.socket);
            let session = session.filter(|_| matches!(record.kind, Connected | Back | Updated));
            (record, session.cloned())
        };
        let newer = state.records().rev();
        let newer = newer.take_while(|record| record.position > self.after);
        let mut records: Vec<_> = newer.take(self.limit).map(with_session).collect();
        records.reverse();
        records
    }
}

/// Checks whether a token of an identity was revoked.
#[derive(Debug, Clone)]
pub struct IsRevoked {
    pub identity: Option<Arc<str>>,
    /// The token's issue time, in Unix seconds.
    pub issued_s: u64,
    /// The token's id.
    pub id: String,
}

wire_struct! { IsRevoked { identity, issued_s, id } }

impl IsRevoked {
    pub(super) fn read(&self, state: &StateView) -> bool {
        let token = Token {
            issued_s: self.issued_s,
            id: self.id.clone(),
            ..Token::default()
        };
        state.is_revoked(self.identity.as_deref(), &token)
    }
}

/// Finds the revocation of an identity or a token.
#[derive(Debug, Clone)]
pub struct RevocationOf {
    pub revoked: Revoked,
}

wire_struct! { RevocationOf { revoked } }

impl RevocationOf {
    pub(super) fn read(&self, state: &StateView) -> Option<RevocationExtent> {
        state.revocation(&self.revoked)
    }
}

/// Lists the revocations in effect, each with its issue time and its remaining microseconds.
#[derive(Debug, Clone)]
pub struct Revocations {
    pub after: Option<Revoked>,
    pub limit: usize,
    /// The wall clock, in Unix milliseconds.
    pub now_ms: u64,
}

wire_struct! { Revocations { after, limit, now_ms } }

impl Revocations {
    pub(super) fn read(&self, state: &StateView) -> Vec<(Revoked, u64, u64)> {
        let now_us = state.log_time_at(self.now_ms);
        let all = state.revocations(self.after.clone());
        let active = all.filter(|(_, it)| it.until_us > now_us).take(self.limit);
        active
            .map(|(revoked, it)| (revoked.clone(), it.issued_s, it.until_us - now_us))
            .collect()
    }
}

//! Sessions by their identity and by the token that proved it: who is to end, without a look at all
//! of them.

use std::sync::Arc;

use imbl::OrdSet;
use roomcast_proto::command;

use super::operations::cut;
use super::session::Session;
use roomcast_core::ids::{Position, SocketId};

/// Bytes of a token's id that are kept and compared; ids that begin alike beyond that count as one.
/// Part of the format.
const TOKEN_ID_BYTES_MAX: usize = 256;

/// What is known of the token that a session came with. The token itself is never in the log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Token {
    /// When it was issued, in Unix seconds by its issuer's clock; 0: it does not say.
    pub(super) issued_s: u64,
    /// Its id; empty: it has none.
    pub(super) id: Arc<str>,
}

/// Identity, namespace, and the oldest first.
type Key = (Arc<str>, Arc<str>, Position, SocketId);

/// See the module's text. It follows from the sessions, hence it is in no snapshot.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Identified {
    by_identity: OrdSet<Key>,
    by_token: OrdSet<(Arc<str>, SocketId)>,
}

/// As much of a token's id as counts.
pub(super) fn token_id(id: &str) -> Arc<str> {
    Arc::from(cut(id, TOKEN_ID_BYTES_MAX))
}

impl Token {
    pub(super) fn new(token: &command::Token) -> Self {
        Self {
            issued_s: token.issued_s,
            id: token_id(&token.id),
        }
    }
}

impl Identified {
    pub(super) fn insert(&mut self, session: &Session) {
        if let Some(key) = key_of(session) {
            self.by_identity.insert(key);
        }
        if let Some(token) = session.token.as_ref().filter(|token| !token.id.is_empty()) {
            self.by_token.insert((Arc::clone(&token.id), session.id));
        }
    }

    pub(super) fn remove(&mut self, session: &Session) {
        if let Some(key) = key_of(session) {
            self.by_identity.remove(&key);
        }
        if let Some(token) = &session.token {
            self.by_token.remove(&(Arc::clone(&token.id), session.id));
        }
    }

    /// Those of an identity, namespace by namespace.
    pub(super) fn of_identity(&self, identity: &str) -> impl Iterator<Item = SocketId> {
        let identity: Arc<str> = Arc::from(identity);
        let first = first_of(&identity, "");
        let behind = self.by_identity.range(first..);
        let own = behind.take_while(move |(of, ..)| *of == identity);
        own.map(|(.., id)| *id)
    }

    /// Those of an identity in one namespace, the oldest first.
    pub(super) fn of_identity_in(
        &self,
        identity: &str,
        namespace: &str,
    ) -> impl Iterator<Item = SocketId> {
        let first = first_of(&Arc::from(identity), namespace);
        let (identity, namespace) = (Arc::clone(&first.0), Arc::clone(&first.1));
        let behind = self.by_identity.range(first..);
        let own = behind.take_while(move |(of, at, ..)| *of == identity && *at == namespace);
        own.map(|(.., id)| *id)
    }

    /// Those that came with a token.
    pub(super) fn of_token(&self, token: &Arc<str>) -> impl Iterator<Item = SocketId> {
        let token = Arc::clone(token);
        let first = (Arc::clone(&token), SocketId([0; 16]));
        let behind = self.by_token.range(first..);
        let own = behind.take_while(move |(of, _)| *of == token);
        own.map(|(_, id)| *id)
    }
}

/// The place of a session that has an identity.
fn key_of(session: &Session) -> Option<Key> {
    let (identity, namespace) = (session.identity.clone()?, Arc::clone(&session.namespace));
    Some((identity, namespace, session.connected_at, session.id))
}

fn first_of(identity: &Arc<str>, namespace: &str) -> Key {
    let namespace = Arc::from(namespace);
    let (start, id) = (Position::ZERO, SocketId([0; 16]));
    (Arc::clone(identity), namespace, start, id)
}

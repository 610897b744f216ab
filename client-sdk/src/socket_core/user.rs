//! Notices that an auth provider has returned another user, before anything is sent as that user.
//!
//! A recovered session always has the same user. For a new session, the evidence is the verdict
//! `other_identity`, then `identity_hash` in `roomcast:session`, and then the token's `sub`.

use serde_json::{Map, Value};

use crate::auth::claim;
use crate::wire::ConnectReply;

/// What the client knows about the user of one connection.
#[derive(Default)]
pub(super) struct User {
    /// The node's `identity_hash`, which is null for a guest. `None` if the node has not said.
    pub(super) hash: Option<Value>,
    /// The token's unverified `sub`.
    subject: Option<String>,
}

impl User {
    /// Reads a CONNECT payload.
    pub(super) fn of(auth: &Map<String, Value>) -> Self {
        let subject = auth
            .get("token")
            .and_then(|token| claim(token.as_str()?, "sub"));
        let subject = subject.map(|subject| match subject {
            Value::String(text) => text,
            number => number.to_string(),
        });
        Self {
            hash: None,
            subject,
        }
    }

    /// Reads the arguments of `roomcast:session`. Nodes before 0.3.0 send neither a hash nor `at`.
    pub(super) fn read_session(&mut self, args: &[Value]) {
        if let [session, meta, ..] = args
            && meta["at"].is_u64()
        {
            self.hash = Some(session["identity_hash"].clone());
        }
    }

    /// Whether the new session of `reply` belongs to another user.
    pub(super) fn differs(&self, next: &Self, reply: &ConnectReply) -> bool {
        let reason = reply.resume.as_ref().and_then(|it| it.reason.as_deref());
        reason == Some("other_identity")
            || match (&self.hash, &next.hash) {
                (Some(before), Some(now)) => before != now,
                _ => self.subject != next.subject,
            }
    }
}

/// The server's CONNECT. It takes effect after the user has been checked.
pub(super) struct Accepted {
    pub(super) reply: ConnectReply,
    pub(super) endpoint: String,
    /// Whether a ping has arrived since.
    pub(super) was_pinged: bool,
}

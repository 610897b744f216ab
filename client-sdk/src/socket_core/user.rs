//! Notices that an auth provider has returned another user, before anything is sent as that user.
//!
//! A recovered session always has the same user. For a new session, the evidence is the verdict
//! `other_identity`, then `identity_hash` in `roomcast:session`, and then the token's `sub`.

use serde_json::{Map, Value};
use tokio_util::task::AbortOnDropHandle;

use crate::auth::claim;
use crate::socket_core::state::State;
use crate::state::ResumeReport;
use crate::wire::ConnectReply;

/// Numbers the periods between possible changes of the user.
pub(crate) type Login = u64;

/// What the client knows about the user of one connection.
#[derive(Default)]
pub(super) struct User {
    /// The node's `identity_hash`, which is null for a guest. `None` without `roomcast:session`.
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

    /// Reads the first argument of `roomcast:session`.
    pub(super) fn read_session(&mut self, session: &Value) {
        self.hash = Some(session["identity_hash"].clone());
    }

    /// Whether the new session of `reply` belongs to another user.
    fn differs(&self, next: &Self, reply: &ConnectReply) -> bool {
        let reason = reply.resume.as_ref().and_then(|it| it.reason.as_deref());
        reason == Some("other_identity")
            || match (&self.hash, &next.hash) {
                (Some(before), Some(now)) => before != now,
                _ => self.subject != next.subject,
            }
    }
}

/// The server's CONNECT. It takes effect after the version and the user have been checked.
pub(super) struct Accepted {
    pub(super) reply: ConnectReply,
    pub(super) endpoint: String,
    /// Ends the wait for `roomcast:session`, unless the check needs that event.
    pub(super) _timer: Option<AbortOnDropHandle<()>>,
}

impl State {
    /// Records that the application may change the user, so that later requests are for that user.
    pub(super) fn start_login(&mut self) {
        self.login += 1;
        self.is_logging_in = true;
    }

    /// The previous user, if the session of `reply` may belong to another one.
    pub(super) fn expected_user(&self, reply: &ConnectReply) -> Option<&User> {
        let is_recovered = reply.pid.is_some() && reply.pid.as_deref() == self.resume.pid();
        let may_change = self.provider.is_some() || self.is_logging_in;
        self.user.as_ref().filter(|_| may_change && !is_recovered)
    }

    /// Adopts the user of `reply`. After a change, fails the previous user's requests and resume.
    pub(super) fn adopt_user(&mut self, reply: &mut ConnectReply) {
        let mut user = std::mem::take(&mut self.next_user);
        let before = self.expected_user(reply);
        if before.is_some_and(|before| before.differs(&user, reply)) {
            if !self.is_logging_in {
                self.login += 1;
                self.outgoing.clear();
                self.acks.close();
            }
            self.user_since = self.login;
            // The name of a durable subscriber may have recovered a session of the new user.
            reply.resume = Some(ResumeReport {
                ok: false,
                from: None,
                reason: Some("other_identity".to_owned()),
            });
        } else {
            user.hash = user.hash.or_else(|| self.user.take()?.hash);
        }
        self.user = Some(user);
        self.is_logging_in = false;
    }
}

//! A token for as long as its client is connected to a namespace: when it ends, so does the
//! transport, and a stock client comes back with a fresh one. The event `token` brings a fresh one
//! before that.

use std::fmt;
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use roomcast_proto::command;
use serde_json::json;
use tokio::time::Instant;

use super::ack::Ack;
use super::guard::Guard;
use super::handler::{Event, SharedHandler};
use super::refusal::{Code, Refusal};
use super::slot::Slot;
use super::socket::Socket;
use crate::auth::jwt::Claims;
use crate::auth::tokens::{LEEWAY, Unverified, Verified};
use roomcast_base::clock::unix_time;
use roomcast_base::metrics;
use roomcast_engine::{CloseReason, SessionHandle};

/// The event with which a client sends a fresh token.
const TOKEN: &str = "token";

/// The interval for checking that a socket still exists and its token has not been revoked.
const LOOK: Duration = Duration::from_secs(30);

/// The current token of one socket.
pub(crate) struct Pass {
    guard: Guard,
    checked: Mutex<Checked>,
}

#[derive(Clone)]
struct Checked {
    token: Arc<Verified>,
    at: Instant,
}

impl fmt::Debug for Pass {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Pass")
    }
}

impl Pass {
    /// Wraps a token that was verified `age` ago.
    pub(super) fn new(guard: Guard, token: Arc<Verified>, age: Duration) -> Self {
        let now = Instant::now();
        let at = now.checked_sub(age).unwrap_or(now);
        Self {
            guard,
            checked: Mutex::new(Checked { token, at }),
        }
    }

    pub(super) fn token(&self) -> Arc<Verified> {
        Arc::clone(&self.checked.lock().token)
    }

    /// Returns the fields by which the log can revoke the token. A token without `iat` counts as
    /// older than any revocation.
    pub(super) fn of_log(&self) -> command::Token {
        of_log(&self.token())
    }

    pub(super) fn claims(&self) -> Arc<Claims> {
        Arc::clone(&self.checked.lock().token.claims)
    }

    /// Returns how long ago the token was verified.
    pub(super) fn age(&self) -> Duration {
        self.checked.lock().at.elapsed()
    }

    /// Returns when the connection must close, unless the client sends a fresh token.
    fn ends_at(&self) -> Option<Instant> {
        let Checked { token, at } = self.checked.lock().clone();
        let least = at + self.guard.recheck()?;
        let expires = Duration::from_secs(token.expires_s) + LEEWAY;
        let left = expires.saturating_sub(unix_time());
        Some(least.max(Instant::now() + left))
    }

    /// Closes the transport when the token of the socket in `slot` expires or is revoked.
    pub(super) async fn expire(self: Arc<Self>, session: SessionHandle, slot: Weak<Slot>) {
        // A fresh token may move the deadline at any time. Its revocation is checked here, because
        // the log knows only the token that the session connected with.
        while let Some(end) = self.ends_at() {
            let now = Instant::now();
            if end <= now {
                metrics::tokens_expired().increment(1);
                return session.close(CloseReason::TokenExpired);
            }
            tokio::select! {
                biased;
                _ = session.closed() => return,
                () = tokio::time::sleep_until(end.min(now + LOOK)) => {}
            }
            let Some(slot) = slot.upgrade().filter(|slot| !slot.is_over()) else {
                return;
            };
            let socket = slot.socket();
            if socket.is_some_and(|of| of.group.view().is_revoked(of.identity(), &self.of_log())) {
                return session.close(CloseReason::TokenRevoked);
            }
        }
    }

    /// Replaces the token with a fresh one for the same subject.
    async fn renew(&self, token: &str, socket: &Socket) -> Result<(), Refusal> {
        let token = self.guard.check(token).await.map_err(refusal)?;
        let view = socket.group.view();
        if view.is_revoked(socket.identity(), &of_log(&token)) {
            return Err(Refusal::new(
                Code::Other("token_revoked"),
                "the token was revoked",
            ));
        }
        let mut checked = self.checked.lock();
        if token.claims.subject() != checked.token.claims.subject() {
            let message = "the token has a different `sub`: disconnect, and connect again with the new \
                 token";
            return Err(Refusal::forbidden(message));
        }
        *checked = Checked {
            token,
            at: Instant::now(),
        };
        Ok(())
    }
}

impl Socket {
    /// Returns the claims of the client's token, if the node checks tokens and the client sent one.
    /// They can change when the client sends a fresh token.
    #[must_use]
    pub fn claims(&self) -> Option<Arc<Claims>> {
        self.kept.pass.as_ref().map(|pass| pass.claims())
    }

    /// Whether an event carries a fresh token. The name `token` is reserved on sockets that have
    /// one.
    pub(super) fn is_renewed_by(&self, event: &Event) -> bool {
        event.name == TOKEN && self.kept.pass.is_some()
    }

    /// Handles the `token` event, and notifies the handler.
    pub(super) async fn renew(&self, handler: &SharedHandler, event: &Event, ack: Option<Ack>) {
        let Some(pass) = &self.kept.pass else {
            return;
        };
        let renewed = match event.read::<String>() {
            Ok(token) => pass.renew(&token, self).await,
            Err(error) => Err(Refusal::invalid(format!("the token: {error}"))),
        };
        if renewed.is_ok() {
            handler.on_renewed(self).await;
        }
        match (renewed, ack) {
            (Ok(()), Some(ack)) => ack.send(json!({ "ok": true })),
            (Err(refusal), Some(ack)) => ack.refuse(&refusal),
            (Err(refusal), None) => refusal.count(),
            (Ok(()), None) => {}
        }
    }
}

fn of_log(token: &Verified) -> command::Token {
    command::Token {
        issued_s: token.issued_s.unwrap_or_default(),
        id: token.id.clone().unwrap_or_default(),
    }
}

fn refusal(unverified: Unverified) -> Refusal {
    match unverified {
        Unverified::Refused { code, message } => Refusal::new(Code::Other(code), message),
        Unverified::Later => Refusal::new(Code::Unavailable, "the token's provider is unreachable"),
    }
}

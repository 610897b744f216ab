//! Closes a connection when its token expires, and handles the `token` event.
//!
//! After the transport closes, a Socket.IO client reconnects with a fresh token. A client can avoid
//! the reconnect by sending a fresh token in the `token` event first. The event
//! `roomcast:token_expiring` asks for one.

use std::sync::{Arc, Weak};
use std::time::Duration;

use roomcast_cluster::socket_ref;
use roomcast_engine::{CloseReason, SessionHandle};
use roomcast_platform::metrics;
use roomcast_proto::command::op::Kind;
use roomcast_proto::command::{Renew, Token};
use roomcast_state::queries::IsRevoked;
use serde_json::json;
use tokio::time::Instant;

use super::slot::Slot;
use crate::auth::jwt::PREMATURE;
use crate::auth::policy::EXCLUDED;
use crate::auth::tokens::VerifyError;
use crate::auth::{SessionToken, session_key};
use crate::socketio::connect::checks::data_claim;
use crate::socketio::handler::Event;
use crate::socketio::handler::callbacks::SharedCallbacks;
use crate::socketio::operation::OperationError;
use crate::socketio::refusal::{Code, Refusal};
use crate::socketio::socket::Socket;
use crate::socketio::socket::ack::Ack;

/// The event with which a client sends a fresh token.
const TOKEN: &str = "token";

/// The interval for checking that a socket still exists, and that no provider has withdrawn a
/// signing key.
const CHECK_INTERVAL: Duration = Duration::from_secs(30);

/// How long before its token's deadline a client is warned, at most.
const WARNING_LEAD: Duration = Duration::from_secs(30);

/// The interval for noticing a fresh token after a warning.
const RENEWAL_CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// Closes the transport when the token of the socket in `slot` expires. A revocation needs no check
/// here: the log has every token that is in effect, and ends its session.
pub(crate) async fn enforce_expiry(
    token: Arc<SessionToken>,
    session: SessionHandle,
    slot: Weak<Slot>,
) {
    let mut warned_of = Weak::new();
    // A fresh token may move the deadline at any time.
    loop {
        let end = token.deadline();
        let now = Instant::now();
        if end <= now {
            metrics::tokens_expired().increment(1);
            return match slot.upgrade().and_then(|slot| slot.socket()) {
                Some(socket) => {
                    socket.close_with_reason("token_expired", CloseReason::TokenExpired)
                }
                None => session.close(CloseReason::TokenExpired),
            };
        }
        // A short-lived token gets half of its time, so that renewals do not follow without pause.
        let warning = end - WARNING_LEAD.min((end - now + token.age()) / 2);
        let mut next = warning.min(now + CHECK_INTERVAL);
        if warning <= now {
            next = end.min(now + RENEWAL_CHECK_INTERVAL);
            let current = Arc::downgrade(&token.token());
            if !current.ptr_eq(&warned_of)
                && let Some(socket) = slot.upgrade().and_then(|slot| slot.socket())
            {
                socket.warn_of_expiry(end - now);
                warned_of = current;
            }
        }
        tokio::select! {
            biased;
            _ = session.closed() => return,
            () = tokio::time::sleep_until(next) => {}
            () = token.shortened() => {}
        }
        let Some(slot) = slot.upgrade().filter(|slot| !slot.is_over()) else {
            return;
        };
        if let Some(socket) = slot.socket().filter(Socket::has_void_grant) {
            return socket.close_with_reason("token_expired", CloseReason::TokenExpired);
        }
    }
}

impl Socket {
    /// Asks for a fresh token, unless the client's library resumes automatically.
    fn warn_of_expiry(&self, left: Duration) {
        let local = &self.local;
        if local.meta.is_some() || !(local.recoverable && local.session.client().uses_offsets()) {
            let warning = json!({ "expires_in_ms": left.as_millis() });
            local.notify("roomcast:token_expiring", &warning, &self.group.numbering());
        }
    }

    /// Whether an event carries a fresh token. The name `token` is reserved on sockets that have
    /// one.
    pub(crate) fn is_renewed_by(&self, event: &Event) -> bool {
        event.name == TOKEN && self.connection.session_token.is_some()
    }

    /// Handles the `token` event, and notifies the handler.
    pub(crate) async fn renew(&self, handler: &SharedCallbacks, event: &Event, ack: Option<Ack>) {
        let Some(session_token) = &self.connection.session_token else {
            return;
        };
        let renewed = match event.read::<Option<String>>() {
            Ok(token) => {
                self.replace_token(session_token, &token.unwrap_or_default())
                    .await
            }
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

    /// Puts a fresh token into effect, if a connect would accept it.
    async fn replace_token(&self, current: &SessionToken, token: &str) -> Result<(), Refusal> {
        let fresh = current.verify_fresh(token).await.map_err(refusal)?;
        let token = &fresh.token;
        let key = session_key(token, self.local.identity.as_deref());
        self.check_not_revoked(&key).await?;
        if let Some(rules) = current.authenticator().rules()
            && rules.policy.excludes(self.namespace(), Some(&token.claims))
        {
            return Err(Refusal::forbidden(EXCLUDED));
        }
        self.check_admission(Some(&token.claims.compact()))
            .map_err(|rejection| {
                match rejection
                    .data
                    .is_some_and(|data| data["code"] == "forbidden")
                {
                    true => Refusal::forbidden(rejection.message),
                    false => Refusal::new(Code::Other("token_invalid"), rejection.message),
                }
            })?;
        let renew = Renew {
            socket: Some(socket_ref(&self.local)),
            token: Some(key.clone()),
            token_data: data_claim(&token.claims),
        };
        if let Err(error) = self.operation(Kind::Renew(renew)).await {
            if error == OperationError::UnknownOutcome {
                // The log may have the other token, and a revocation would miss this session.
                self.close_for_retry();
            }
            self.check_not_revoked(&key).await?;
            return Err(error.into());
        }
        current.replace(fresh);
        self.count_memory();
        Ok(())
    }

    /// Whether the socket was revoked. After its connection has ended, nothing tells it of that.
    pub(crate) async fn was_revoked(&self) -> bool {
        if self.local.is_revoked() {
            return true;
        }
        let token = self.connection.session_token.as_ref();
        let Some(token) = token.filter(|_| self.is_gone()) else {
            return false;
        };
        // Boxed, so that this rare case does not enlarge the future of every queued event.
        let check = async {
            self.is_revoked(&token.revocation_key(self.identity()))
                .await
        };
        Box::pin(check).await == Ok(true)
    }

    async fn is_revoked(&self, key: &Token) -> Result<bool, OperationError> {
        let subject = (!key.subject.is_empty()).then(|| Some(key.subject.as_str().into()));
        for identity in [self.local.identity.clone()].into_iter().chain(subject) {
            let query = IsRevoked {
                identity,
                issued_s: key.issued_s.saturating_sub(key.lead_s),
                id: key.id.clone(),
            };
            if Box::pin(self.io().query(query)).await?.1 {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Rejects a token that is known to be revoked. Apply repeats the check.
    pub(crate) async fn check_not_revoked(&self, key: &Token) -> Result<(), Refusal> {
        match self.is_revoked(key).await? {
            true => Err(Refusal::token_revoked()),
            false => Ok(()),
        }
    }
}

pub(crate) fn refusal(error: VerifyError) -> Refusal {
    match error {
        VerifyError::Rejected {
            code: PREMATURE,
            message,
        } => Refusal::new(Code::Unavailable, message),
        VerifyError::Rejected { code, message } => Refusal::new(Code::Other(code), message),
        VerifyError::Unavailable => {
            Refusal::new(Code::Unavailable, "the token's provider is unreachable")
        }
    }
}

//! Tracks a socket's token until it expires, is renewed, or is no longer accepted.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use roomcast_platform::clock::unix_time;
use roomcast_proto::command;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::Authenticator;
use super::jwt::{Claims, EXPIRED, InvalidToken, LEEWAY_S, VerifiedToken};
use super::policy::Rights;
use super::revocation::session_key;
use super::room_token::{self, check_login};
use super::tokens::{JwtSettings, Outdated, TokenVerifier, VerifyError, bare_token};

/// The longest wait for a token's expiry (30 years). An `Instant` cannot represent every `exp`.
const WAIT_MAX: Duration = Duration::from_secs(30 * 365 * 24 * 60 * 60);

/// The time to replace a token that is no longer accepted. A client gets as much time after the
/// warning of an ordinary expiry.
const REPLACEMENT_TIME: Duration = Duration::from_secs(30);

/// The current token of one socket.
pub(crate) struct SessionToken {
    authenticator: Authenticator,
    checked: Mutex<Checked>,
    /// Notified when another document has brought the deadline forward.
    shortened: Notify,
}

struct Checked {
    token: Arc<VerifiedToken>,
    /// The settings that verified the token. They are unknown after a move from another node.
    settings: Option<Arc<JwtSettings>>,
    at: Instant,
    /// When the token was first found to be no longer accepted.
    outdated: Option<Instant>,
}

/// A verified token that is not in effect yet.
pub(crate) struct FreshToken {
    pub(crate) token: Arc<VerifiedToken>,
    verifier: Arc<TokenVerifier>,
}

impl fmt::Debug for SessionToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SessionToken")
    }
}

impl Checked {
    fn is_accepted_by(&self, tokens: &TokenVerifier) -> bool {
        let (current, before) = (tokens.settings(), self.settings.as_ref());
        let is_same = before.is_some_and(|it| Arc::ptr_eq(it, current));
        !tokens.is_key_removed(&self.token)
            && (is_same || (current.check_again(&self.token, before.unwrap_or(current))).is_ok())
    }
}

impl SessionToken {
    /// Wraps a token that was verified `age` ago.
    pub(crate) fn new(
        authenticator: Authenticator,
        token: Arc<VerifiedToken>,
        settings: Option<Arc<JwtSettings>>,
        age: Duration,
    ) -> Self {
        let now = Instant::now();
        let at = now.checked_sub(age).unwrap_or(now);
        Self {
            authenticator,
            checked: Mutex::new(Checked {
                token,
                settings,
                at,
                outdated: None,
            }),
            shortened: Notify::new(),
        }
    }

    pub(crate) fn authenticator(&self) -> &Authenticator {
        &self.authenticator
    }

    pub(crate) fn token(&self) -> Arc<VerifiedToken> {
        Arc::clone(&self.checked.lock().token)
    }

    /// Returns the fields by which the log can revoke the token.
    pub(crate) fn revocation_key(&self, identity: Option<&str>) -> command::Token {
        session_key(&self.token(), identity)
    }

    pub(crate) fn claims(&self) -> Arc<Claims> {
        Arc::clone(&self.checked.lock().token.claims)
    }

    /// Returns how long ago the token was verified.
    pub(crate) fn age(&self) -> Duration {
        self.checked.lock().at.elapsed()
    }

    /// Returns when the connection must close, unless the client sends a fresh token.
    ///
    /// A token with a stolen key can have any `exp`, so the removal of its key also ends a token.
    /// The delay lets clients renew their tokens, and lets an operator undo a mistaken removal.
    pub(crate) fn deadline(&self) -> Instant {
        let (now, checked) = (Instant::now(), &mut *self.checked.lock());
        self.update(checked);
        let expires = Duration::from_secs(checked.token.expires_s.saturating_add(LEEWAY_S));
        let expiry = now + expires.saturating_sub(unix_time()).min(WAIT_MAX);
        (checked.outdated).map_or(expiry, |since| expiry.min(since + REPLACEMENT_TIME))
    }

    /// Starts the time for a renewal if the current document no longer accepts the token.
    pub(crate) fn recheck(&self) {
        let checked = &mut *self.checked.lock();
        self.update(checked);
        if checked.outdated.is_some() {
            self.shortened.notify_one();
        }
    }

    /// Completes when [`Self::recheck`] has brought the deadline forward.
    pub(crate) fn shortened(&self) -> impl Future<Output = ()> {
        self.shortened.notified()
    }

    fn update(&self, checked: &mut Checked) {
        if let Some(rules) = self.authenticator.rules() {
            let is_accepted = (rules.tokens.as_ref()).is_some_and(|it| checked.is_accepted_by(it));
            let since = || checked.outdated.unwrap_or_else(Instant::now);
            checked.outdated = (!is_accepted).then(since);
        }
    }

    /// Says why other settings would end a token that is accepted now.
    pub(crate) fn outdated_by(&self, settings: &JwtSettings) -> Option<Outdated> {
        let (tokens, checked) = (self.authenticator.tokens()?, self.checked.lock());
        let outdated = settings.check_again(&checked.token, tokens.settings());
        outdated.err().filter(|_| checked.is_accepted_by(&tokens))
    }

    /// Verifies a fresh token for the same user.
    pub(crate) async fn verify_fresh(&self, token: &str) -> Result<FreshToken, VerifyError> {
        let fresh = self.verify(token).await?;
        check_login(&fresh.token)?;
        self.check_user(&fresh.token)?;
        Ok(fresh)
    }

    /// Replaces the token with one that [`Self::verify_fresh`] returned.
    pub(crate) fn replace(&self, fresh: FreshToken) {
        *self.checked.lock() = Checked {
            token: fresh.token,
            settings: Some(Arc::clone(fresh.verifier.settings())),
            at: Instant::now(),
            outdated: None,
        };
    }

    /// Verifies that a room token was issued to this user for this room, and returns its grant.
    pub(crate) async fn verify_room_token(
        &self,
        token: &str,
        namespace: &str,
        room: &str,
    ) -> Result<(command::RoomGrant, Rights), VerifyError> {
        let FreshToken { token, verifier } = match self.verify(token).await {
            Err(VerifyError::Rejected { code: EXPIRED, .. }) => Err(VerifyError::Rejected {
                code: EXPIRED,
                message: "the room token has expired: request a new one".to_owned(),
            }),
            verified => verified,
        }?;
        self.check_user(&token)?;
        room_token::grant(&token, verifier.provider_of(&token), namespace, room)
    }

    /// Verifies a token under the current document. A wait for a provider can outlast a document,
    /// and the next one then decides.
    async fn verify(&self, token: &str) -> Result<FreshToken, VerifyError> {
        let token = bare_token(token).unwrap_or_default();
        loop {
            let rules = self.authenticator.rules().ok_or(VerifyError::Unavailable)?;
            let Some(verifier) = rules.tokens.clone() else {
                return Err(InvalidToken::invalid("this server no longer verifies tokens").into());
            };
            let verified = verifier.verify(token).await;
            if self.authenticator.is_current(&rules) {
                return verified.map(|token| FreshToken { token, verifier });
            }
        }
    }

    fn check_user(&self, token: &VerifiedToken) -> Result<(), VerifyError> {
        if token.claims.subject() == self.claims().subject() {
            return Ok(());
        }
        Err(VerifyError::Rejected {
            code: "forbidden",
            message: "the token belongs to another user than this connection".to_owned(),
        })
    }
}

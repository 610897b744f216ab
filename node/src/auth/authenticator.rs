//! Authenticates connecting clients, and tracks each socket's token until it expires or is renewed.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use roomcast_engine::Handshake;
use roomcast_platform::clock::unix_time;
use roomcast_proto::command;
use roomcast_state::RoomGrant;
use serde_json::Value;
use tokio::time::Instant;

use super::jwt::{Claims, EXPIRED, InvalidToken, LEEWAY_S, UnverifiedToken, VerifiedToken};
use super::policy::Rights;
use super::revocation::session_key;
use super::room_token::{self, GrantTerms, ROOM_GRANT_CLAIM};
use super::tokens::{TokenVerifier, VerifyError, bare_token};

/// Whether a namespace admits clients without a token.
type TakesGuests = Arc<dyn Fn(&str) -> bool + Send + Sync>;

/// Decides whether a connecting client needs a token, and verifies it. Runs before the
/// application's handler.
#[derive(Clone)]
pub(crate) struct Authenticator {
    pub(super) tokens: Arc<TokenVerifier>,
    takes_guests: TakesGuests,
    /// A namespace that authenticates its clients itself.
    exempt_namespace: Option<Arc<str>>,
}

impl fmt::Debug for Authenticator {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Authenticator").finish_non_exhaustive()
    }
}

impl Authenticator {
    pub(crate) fn new(
        tokens: Arc<TokenVerifier>,
        takes_guests: impl Fn(&str) -> bool + Send + Sync + 'static,
    ) -> Self {
        Self {
            tokens,
            takes_guests: Arc::new(takes_guests),
            exempt_namespace: None,
        }
    }

    /// Exempts one namespace from authentication.
    pub(crate) fn exempting(self, namespace: Option<String>) -> Self {
        let exempt_namespace = namespace.map(Arc::from);
        Self {
            exempt_namespace,
            ..self
        }
    }

    /// Returns the client's verified token, or `None` for a guest that may connect.
    ///
    /// `is_reused` says that the connection has already been in a namespace. The token in its
    /// handshake may have expired since then. Such a client is asked to reconnect, which sends its
    /// current cookie or header.
    pub(crate) async fn authenticate(
        &self,
        namespace: &str,
        auth: &Value,
        handshake: &Handshake,
        is_reused: bool,
    ) -> Result<Option<Arc<VerifiedToken>>, VerifyError> {
        if self.exempt_namespace.as_deref() == Some(namespace) {
            return Ok(None);
        }
        let is_from_handshake = auth["token"].as_str().and_then(bare_token).is_none();
        match self.tokens.find_token(auth, handshake)? {
            Some(token) => match self.verify_login(&token).await {
                Err(VerifyError::Rejected { code: EXPIRED, .. })
                    if is_reused && is_from_handshake =>
                {
                    Err(VerifyError::Unavailable)
                }
                verified => verified.map(Some),
            },
            None if (self.takes_guests)(namespace) => Ok(None),
            None => Err(VerifyError::Rejected {
                code: "token_missing",
                message: "a token is needed in auth.token; in JavaScript: \
                          io(url, { auth: cb => getToken().then(token => cb({ token })) })"
                    .to_owned(),
            }),
        }
    }

    /// The claim that identifies a token's user.
    pub(crate) fn identity_claim(&self) -> &str {
        self.tokens.identity_claim()
    }

    /// Whether a room token's grant has outlived the key that signed the token.
    pub(crate) fn is_void(&self, grant: &RoomGrant) -> bool {
        GrantTerms::read(grant.terms()).is_none_or(|terms| {
            let provider = terms.provider.as_deref();
            (terms.signer).is_some_and(|key| self.tokens.lacks_key(key, provider))
        })
    }

    /// Verifies the token of a connect, a resume or a renewal.
    async fn verify_login(&self, token: &str) -> Result<Arc<VerifiedToken>, VerifyError> {
        let token = self.tokens.verify(token).await?;
        if token.claims.given(ROOM_GRANT_CLAIM).is_some() {
            let why = "it is a room token; pass it to `join`, and connect with a login token";
            return Err(InvalidToken::invalid(why).into());
        }
        Ok(token)
    }

    /// Returns the unverified identity in a client's token. It may be shown to operators but must
    /// never be trusted.
    pub(crate) fn unverified_subject(&self, auth: &Value, handshake: &Handshake) -> Option<String> {
        let token = self.tokens.find_token(auth, handshake).ok()??;
        UnverifiedToken::read(&token)
            .ok()?
            .identified_by(self.identity_claim())
            .unverified_claims()
            .subject()
            .map(str::to_owned)
    }
}

/// The longest wait for a token's expiry (30 years). An `Instant` cannot represent every `exp`.
const WAIT_MAX: Duration = Duration::from_secs(30 * 365 * 24 * 60 * 60);

/// The time to replace a token whose key was removed. A client gets as much time after the
/// warning of an ordinary expiry.
const REPLACEMENT_TIME: Duration = Duration::from_secs(30);

/// The current token of one socket.
pub(crate) struct SessionToken {
    authenticator: Authenticator,
    checked: Mutex<Checked>,
}

struct Checked {
    token: Arc<VerifiedToken>,
    at: Instant,
    /// When the token's signing key was first found to be missing.
    key_removed: Option<Instant>,
}

impl fmt::Debug for SessionToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SessionToken")
    }
}

impl SessionToken {
    /// Wraps a token that was verified `age` ago.
    pub(crate) fn new(
        authenticator: Authenticator,
        token: Arc<VerifiedToken>,
        age: Duration,
    ) -> Self {
        let now = Instant::now();
        let at = now.checked_sub(age).unwrap_or(now);
        Self {
            authenticator,
            checked: Mutex::new(Checked {
                token,
                at,
                key_removed: None,
            }),
        }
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
        let now = Instant::now();
        let Checked {
            token, key_removed, ..
        } = &mut *self.checked.lock();
        let is_removed = self.authenticator.tokens.is_key_removed(token);
        *key_removed = is_removed.then(|| key_removed.unwrap_or(now));
        let expires = Duration::from_secs(token.expires_s.saturating_add(LEEWAY_S));
        let expiry = now + expires.saturating_sub(unix_time()).min(WAIT_MAX);
        key_removed.map_or(expiry, |removed| expiry.min(removed + REPLACEMENT_TIME))
    }

    /// See [`Authenticator::is_void`].
    pub(crate) fn is_void(&self, grant: &RoomGrant) -> bool {
        self.authenticator.is_void(grant)
    }

    /// Verifies a fresh token for the same user.
    pub(crate) async fn verify_fresh(
        &self,
        token: &str,
    ) -> Result<Arc<VerifiedToken>, VerifyError> {
        let token = bare_token(token).unwrap_or_default();
        let token = self.authenticator.verify_login(token).await?;
        self.check_user(&token)?;
        Ok(token)
    }

    /// Replaces the token with one that [`Self::verify_fresh`] returned.
    pub(crate) fn replace(&self, token: Arc<VerifiedToken>) {
        *self.checked.lock() = Checked {
            token,
            at: Instant::now(),
            key_removed: None,
        };
    }

    /// Verifies that a room token was issued to this user for this room, and returns its grant.
    pub(crate) async fn verify_room_token(
        &self,
        token: &str,
        namespace: &str,
        room: &str,
    ) -> Result<(command::RoomGrant, Rights), VerifyError> {
        let token = bare_token(token).unwrap_or_default();
        let token = match self.authenticator.tokens.verify(token).await {
            Err(VerifyError::Rejected { code: EXPIRED, .. }) => Err(VerifyError::Rejected {
                code: EXPIRED,
                message: "the room token has expired: request a new one".to_owned(),
            }),
            verified => verified,
        }?;
        self.check_user(&token)?;
        let provider = self.authenticator.tokens.provider_of(&token);
        room_token::grant(&token, provider, namespace, room)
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

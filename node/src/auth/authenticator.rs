//! Authenticates connecting clients, and tracks each socket's token until it expires or is renewed.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use roomcast_base::clock::unix_time;
use roomcast_engine::Handshake;
use roomcast_proto::command;
use serde_json::Value;
use tokio::time::Instant;

use super::jwt::{Claims, EXPIRED, LEEWAY_S, UnverifiedToken, VerifiedToken};
use super::tokens::{TokenVerifier, VerifyError};

/// Whether a namespace admits clients without a token.
type TakesGuests = Arc<dyn Fn(&str) -> bool + Send + Sync>;

/// Decides whether a connecting client needs a token, and verifies it. Runs before the
/// application's handler.
#[derive(Clone)]
pub(crate) struct Authenticator {
    tokens: Arc<TokenVerifier>,
    takes_guests: TakesGuests,
    /// The minimum lifetime of a connection after its token was verified, however soon the token
    /// expires. With `None`, token expiry never closes a connection.
    recheck: Option<Duration>,
    /// A namespace that authenticates its clients itself.
    exempt_namespace: Option<Arc<str>>,
}

impl fmt::Debug for Authenticator {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Authenticator")
            .field("recheck", &self.recheck)
            .finish_non_exhaustive()
    }
}

impl Authenticator {
    pub(crate) fn new(
        tokens: Arc<TokenVerifier>,
        recheck: Option<Duration>,
        takes_guests: impl Fn(&str) -> bool + Send + Sync + 'static,
    ) -> Self {
        Self {
            tokens,
            takes_guests: Arc::new(takes_guests),
            recheck,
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
        let is_from_handshake = auth.get("token").is_none_or(Value::is_null);
        match self.tokens.find_token(auth, handshake)? {
            Some(token) => match self.tokens.verify(&token).await {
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
                message: "a token is needed: io(url, { auth: cb => getToken().then(token => cb({ \
                          token })) })"
                    .to_owned(),
            }),
        }
    }

    /// The claim that identifies a token's user.
    pub(crate) fn identity_claim(&self) -> &str {
        self.tokens.identity_claim()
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
const LIFETIME_MAX: Duration = Duration::from_secs(30 * 365 * 24 * 60 * 60);

/// The current token of one socket.
pub(crate) struct SessionToken {
    authenticator: Authenticator,
    checked: Mutex<Checked>,
}

#[derive(Clone)]
struct Checked {
    token: Arc<VerifiedToken>,
    at: Instant,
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
            checked: Mutex::new(Checked { token, at }),
        }
    }

    pub(crate) fn token(&self) -> Arc<VerifiedToken> {
        Arc::clone(&self.checked.lock().token)
    }

    /// Returns the fields by which the log can revoke the token. A token without `iat` counts as
    /// older than any revocation.
    pub(crate) fn revocation_key(&self) -> command::Token {
        revocation_key(&self.token())
    }

    pub(crate) fn claims(&self) -> Arc<Claims> {
        Arc::clone(&self.checked.lock().token.claims)
    }

    /// Returns how long ago the token was verified.
    pub(crate) fn age(&self) -> Duration {
        self.checked.lock().at.elapsed()
    }

    /// Returns when the connection must close, unless the client sends a fresh token.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        let Checked { token, at } = self.checked.lock().clone();
        let earliest = at + self.authenticator.recheck?;
        let expires = Duration::from_secs(token.expires_s.saturating_add(LEEWAY_S));
        let left = expires.saturating_sub(unix_time()).min(LIFETIME_MAX);
        Some(earliest.max(Instant::now() + left))
    }

    /// Replaces the token with a fresh one for the same subject.
    pub(crate) async fn renew(
        &self,
        token: &str,
        is_revoked: impl FnOnce(&command::Token) -> bool,
    ) -> Result<(), VerifyError> {
        let token = self.authenticator.tokens.verify(token).await?;
        if is_revoked(&revocation_key(&token)) {
            return Err(VerifyError::Rejected {
                code: "token_revoked",
                message: "the token was revoked".to_owned(),
            });
        }
        let mut checked = self.checked.lock();
        if token.claims.subject() != checked.token.claims.subject() {
            let message = "the token has a different `sub`: disconnect, and connect with it";
            return Err(VerifyError::Rejected {
                code: "forbidden",
                message: message.to_owned(),
            });
        }
        *checked = Checked {
            token,
            at: Instant::now(),
        };
        Ok(())
    }
}

fn revocation_key(token: &VerifiedToken) -> command::Token {
    command::Token {
        issued_s: token.issued_s.unwrap_or_default(),
        id: token.id.clone().unwrap_or_default(),
    }
}

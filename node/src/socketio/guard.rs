//! Who needs a token to connect, and whether it is good. It is asked before the application is.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use serde_json::{Value, json};

use super::handler::{ConnectRequest, Rejection, Unadmitted};
use crate::auth::jwt::{EXPIRED, Unproven};
use crate::auth::tokens::{Tokens, Unverified, Verified};
use roomcast_engine::Handshake;

/// Whether a namespace admits clients without a token.
type TakesGuests = Arc<dyn Fn(&str) -> bool + Send + Sync>;

/// Decides whether a connecting client needs a token, and verifies it. Runs before the
/// application's handler.
#[derive(Clone)]
pub(crate) struct Guard {
    tokens: Arc<Tokens>,
    takes_guests: TakesGuests,
    /// The minimum lifetime of a connection after its token was verified, however soon the token
    /// expires. With `None`, token expiry never closes a connection.
    recheck: Option<Duration>,
    /// A namespace that authenticates its clients itself.
    left_alone: Option<Arc<str>>,
}

impl fmt::Debug for Guard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Guard")
            .field("recheck", &self.recheck)
            .finish_non_exhaustive()
    }
}

impl Guard {
    pub(crate) fn new(
        tokens: Arc<Tokens>,
        recheck: Option<Duration>,
        takes_guests: impl Fn(&str) -> bool + Send + Sync + 'static,
    ) -> Self {
        Self {
            tokens,
            takes_guests: Arc::new(takes_guests),
            recheck,
            left_alone: None,
        }
    }

    /// Exempts one namespace from authentication.
    pub(crate) fn leaving_alone(self, namespace: Option<String>) -> Self {
        let left_alone = namespace.map(Arc::from);
        Self { left_alone, ..self }
    }

    pub(super) fn recheck(&self) -> Option<Duration> {
        self.recheck
    }

    /// Returns the client's verified token, or `None` for a guest that may connect.
    ///
    /// `is_old` says that the connection has already been in a namespace. The token in its
    /// handshake may have expired since then. Such a client is asked to reconnect, which sends its
    /// current cookie or header.
    pub(super) async fn admit(
        &self,
        request: &ConnectRequest<'_>,
        is_old: bool,
    ) -> Result<Option<Arc<Verified>>, Unadmitted> {
        if self.left_alone.as_deref() == Some(request.namespace) {
            return Ok(None);
        }
        let is_of_handshake = request.auth.get("token").is_none_or(Value::is_null);
        match self.tokens.of_connect(request.auth, request.handshake)? {
            Some(token) => match self.check(&token).await {
                Err(Unverified::Refused { code: EXPIRED, .. }) if is_old && is_of_handshake => {
                    Err(Unadmitted::Later)
                }
                checked => Ok(Some(checked?)),
            },
            None if (self.takes_guests)(request.namespace) => Ok(None),
            None => Err(Unverified::Refused {
                code: "token_missing",
                message: "a token is needed: io(url, { auth: cb => getToken().then(token => cb({ \
                          token })) })"
                    .to_owned(),
            }
            .into()),
        }
    }

    /// Returns the unverified `sub` of a client's token. It may be shown to operators but must
    /// never be trusted.
    pub(super) fn claimed(&self, auth: &Value, handshake: &Handshake) -> Option<String> {
        let token = self.tokens.of_connect(auth, handshake).ok()??;
        Unproven::read(&token)
            .ok()?
            .claimed()
            .subject()
            .map(str::to_owned)
    }

    pub(super) async fn check(&self, token: &str) -> Result<Arc<Verified>, Unverified> {
        self.tokens.check(token).await
    }
}

impl From<Unverified> for Unadmitted {
    fn from(unverified: Unverified) -> Self {
        match unverified {
            Unverified::Refused { code, message } => Self::Rejected(Rejection {
                message,
                data: Some(json!({ "code": code })),
            }),
            Unverified::Later => Self::Later,
        }
    }
}

//! Holds the rules that are in effect on this node, and authenticates connecting clients by them.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::RwLock;
use roomcast_engine::Handshake;
use roomcast_state::RoomGrant;
use serde_json::Value;

use super::jwt::{EXPIRED, UnverifiedToken};
use super::room_token::{GrantTerms, check_login};
use super::tokens::{TokenVerifier, VerifyError, bare_token};
use super::{AccessRules, SessionToken};

/// Decides whether a connecting client needs a token, and verifies it. Runs before the
/// application's handler. Clones share their state.
#[derive(Debug, Clone)]
pub(crate) struct Authenticator(Arc<Current>);

#[derive(Debug)]
struct Current {
    /// `None` without a document, which admits no client.
    rules: RwLock<Option<Arc<AccessRules>>>,
    /// See [`Authenticator::allows_everything`]. It changes only under the lock of `rules`.
    allows_everything: AtomicBool,
    /// A namespace that authenticates its clients itself.
    exempt_namespace: Option<String>,
}

impl Authenticator {
    /// Creates an authenticator without rules.
    pub(crate) fn new(exempt_namespace: Option<String>) -> Self {
        Self(Arc::new(Current {
            rules: RwLock::default(),
            allows_everything: AtomicBool::new(false),
            exempt_namespace,
        }))
    }

    /// Puts other rules into effect for all further decisions.
    pub(crate) fn switch(&self, rules: Option<AccessRules>) {
        let is_open = |it: &AccessRules| it.allows_unlisted && it.policy.is_empty();
        let mut current = self.0.rules.write();
        (self.0.allows_everything).store(rules.as_ref().is_some_and(is_open), Ordering::SeqCst);
        *current = rules.map(Arc::new);
    }

    /// Returns the rules for connected sockets.
    pub(crate) fn rules(&self) -> Option<Arc<AccessRules>> {
        self.0.rules.read().clone()
    }

    /// Returns the rules for new connections, or `None` if their clients must retry.
    pub(crate) fn rules_for_admission(&self) -> Option<Arc<AccessRules>> {
        self.rules().filter(|rules| (rules.is_latest)())
    }

    /// Whether these rules have not been replaced.
    pub(crate) fn is_current(&self, rules: &Arc<AccessRules>) -> bool {
        let current = self.0.rules.read();
        current.as_ref().is_some_and(|it| Arc::ptr_eq(it, rules))
    }

    /// Whether the rules are those of development mode without a policy. This takes no lock.
    pub(crate) fn allows_everything(&self) -> bool {
        self.0.allows_everything.load(Ordering::SeqCst)
    }

    /// Returns the current verifier, if the rules have one.
    pub(crate) fn tokens(&self) -> Option<Arc<TokenVerifier>> {
        self.0.rules.read().as_ref()?.tokens.clone()
    }

    /// Whether a namespace authenticates its clients itself, so that no rules apply to them.
    pub(crate) fn is_exempt(&self, namespace: &str) -> bool {
        self.0.exempt_namespace.as_deref() == Some(namespace)
    }

    /// Returns the client's verified token, or `None` for a guest that may connect.
    ///
    /// `is_reused` says that the connection has already been in a namespace. The token in its
    /// handshake may have expired since then. Such a client is asked to reconnect, which sends its
    /// current cookie or header.
    pub(crate) async fn authenticate(
        &self,
        rules: &AccessRules,
        namespace: &str,
        auth: &Value,
        handshake: &Handshake,
        is_reused: bool,
    ) -> Result<Option<SessionToken>, VerifyError> {
        let Some(tokens) = rules.tokens.as_ref().filter(|_| !self.is_exempt(namespace)) else {
            return Ok(None);
        };
        let is_from_handshake = auth["token"].as_str().and_then(bare_token).is_none();
        let token = match tokens.find_token(auth, handshake)? {
            Some(token) => match tokens.verify(&token).await {
                Err(VerifyError::Rejected { code: EXPIRED, .. })
                    if is_reused && is_from_handshake =>
                {
                    Err(VerifyError::Unavailable)
                }
                verified => verified,
            },
            None if !rules.requires_token(namespace) => return Ok(None),
            None => Err(VerifyError::Rejected {
                code: "token_missing",
                message: "a token is needed in auth.token; in JavaScript: \
                          io(url, { auth: cb => getToken().then(token => cb({ token })) })"
                    .to_owned(),
            }),
        }?;
        check_login(&token)?;
        let settings = Some(Arc::clone(tokens.settings()));
        let token = SessionToken::new(self.clone(), token, settings, Duration::ZERO);
        Ok(Some(token))
    }

    /// Whether a room token's grant has outlived the key that signed the token. A missing document
    /// is no evidence of a removal.
    pub(crate) fn is_void(&self, grant: &RoomGrant) -> bool {
        let Some(rules) = self.rules() else {
            return false;
        };
        GrantTerms::read(grant.terms()).is_none_or(|terms| {
            let (tokens, provider) = (rules.tokens.as_ref(), terms.provider.as_deref());
            (terms.signer).is_some_and(|key| tokens.is_none_or(|it| it.lacks_key(key, provider)))
        })
    }

    /// Returns the unverified identity in a client's token. It may be shown to operators but must
    /// never be trusted.
    pub(crate) fn unverified_subject(&self, auth: &Value, handshake: &Handshake) -> Option<String> {
        let tokens = self.tokens()?;
        let token = tokens.find_token(auth, handshake).ok()??;
        UnverifiedToken::read(&token)
            .ok()?
            .identified_by(tokens.identity_claim())
            .unverified_claims()
            .subject()
            .map(str::to_owned)
    }
}

#[cfg(test)]
impl Authenticator {
    /// Creates an authenticator for production with these secrets, and no policy.
    pub(crate) fn with_secrets(secrets: &str) -> Self {
        let authenticator = Self::new(None);
        authenticator.switch_to("", TokenVerifier::from_secrets(secrets), false);
        authenticator
    }

    pub(crate) fn switch_to(
        &self,
        policy: &str,
        tokens: impl Into<Option<Arc<TokenVerifier>>>,
        allows_unlisted: bool,
    ) {
        self.switch(Some(AccessRules {
            policy: Arc::new(super::policy::Permissions::parse(policy).unwrap()),
            tokens: tokens.into(),
            allows_unlisted,
            is_latest: Box::new(|| true),
        }));
    }
}

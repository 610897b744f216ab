//! What one version of the document says about clients.

use std::fmt;
use std::sync::Arc;

use super::policy::Permissions;
use super::tokens::TokenVerifier;

/// The policy and the token verifier of one version of the document. A decision uses only one.
pub(crate) struct AccessRules {
    pub(crate) policy: Arc<Permissions>,
    /// `None` if the document names no keys. All clients are then guests.
    pub(crate) tokens: Option<Arc<TokenVerifier>>,
    /// Whether namespaces that the policy does not list are open to all clients, as in development
    /// mode.
    pub(crate) allows_unlisted: bool,
    /// Whether this node knows that the cluster has no later version.
    pub(crate) is_latest: Box<dyn Fn() -> bool + Send + Sync>,
}

impl fmt::Debug for AccessRules {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AccessRules").finish_non_exhaustive()
    }
}

impl AccessRules {
    /// Whether the policy decides about the built-in handler's clients in a namespace.
    pub(crate) fn covers(&self, namespace: &str) -> bool {
        !self.allows_unlisted || self.policy.lists(namespace)
    }

    /// Whether a client without a token is rejected, whichever handler serves the namespace.
    pub(crate) fn requires_token(&self, namespace: &str) -> bool {
        self.tokens.is_some() && self.covers(namespace) && !self.policy.takes_guests(namespace)
    }
}

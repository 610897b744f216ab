//! The namespaces that the caller of a request may use.
//!
//! An API token can be limited to namespace patterns. The table of routes rejects such a token
//! unless the route is marked as namespaced, and each such route checks every namespace before it
//! reads any state. The node that authenticates the token makes all checks, so other nodes need not
//! know of the limit: it rejects `?node=`, and checks a backend's messages before it passes them
//! on. A limited backend's instance is prefixed with its token's name, so it cannot replace another
//! token's stream. Limited tokens have fixed shares of a node's requests, streams and backends.

use std::sync::Arc;

use http::Extensions;
use roomcast_platform::metrics;

use crate::config::{Principal, TokenNamespaces};
use crate::socketio::Refusal;

/// The name of the token that has opened a stream. It is empty if the caller has needed none.
#[derive(Debug, Clone, Default)]
pub(crate) struct TokenName(pub(crate) String);

impl TokenName {
    /// Returns the name that the port's middleware has attached to a request.
    pub(crate) fn of(extensions: &Extensions) -> Self {
        extensions.get::<Self>().cloned().unwrap_or_default()
    }
}

/// The sender of an authorized request. Only a token that is limited to namespaces is recorded.
#[derive(Debug, Clone, Default)]
pub(crate) struct Caller(Option<Arc<Principal>>);

impl Caller {
    pub(crate) fn new(principal: &Arc<Principal>) -> Self {
        Self(principal.is_limited().then(|| Arc::clone(principal)))
    }

    /// Returns the caller that the port's middleware has attached to a request.
    pub(crate) fn of(extensions: &Extensions) -> Self {
        extensions.get::<Self>().cloned().unwrap_or_default()
    }

    /// The token's name, if the token is limited.
    pub(crate) fn limited_name(&self) -> Option<&str> {
        self.0.as_ref().map(|principal| principal.name.as_str())
    }

    /// The token's namespaces, if the token is limited.
    pub(crate) fn namespaces(&self) -> Option<&TokenNamespaces> {
        self.0.as_ref()?.namespaces.as_ref()
    }

    /// Whether the caller may use a namespace, or every namespace that a pattern matches.
    pub(crate) fn may_use(&self, namespace: &str) -> bool {
        self.namespaces().is_none_or(|own| own.cover(namespace))
    }

    /// Whether a disconnect may close connections, which ends their sessions in all namespaces.
    pub(crate) fn may_close_connections(&self) -> bool {
        self.0.is_none()
    }

    /// Like [`Self::may_use`]. The error does not depend on whether the namespace exists.
    pub(crate) fn check(&self, namespace: &str) -> Result<(), Refusal> {
        match self.may_use(namespace) {
            true => Ok(()),
            false => self.check_unlimited(&format!("the namespace {namespace:.200}")),
        }
    }

    /// Rejects a limited token. `feature` names what the request has tried to use.
    pub(crate) fn check_unlimited(&self, feature: &str) -> Result<(), Refusal> {
        let Some(principal) = &self.0 else {
            return Ok(());
        };
        metrics::api_refusals(principal.label(), "namespace").increment(1);
        Err(Refusal::forbidden(format!(
            "the token {} is limited to its own namespaces and cannot use {feature}",
            principal.name
        )))
    }
}

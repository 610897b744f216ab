//! Divides the port's concurrent requests and streams among the tokens that are limited to
//! namespaces.

use std::sync::Arc;

use roomcast_platform::limiter::{ApiToken, Limiter, Permit, table};

use super::scopes::Rule;
use crate::config::Scope;
use crate::socketio::{Code, Refusal};

/// The reads whose cost grows with the number of all namespaces.
const SCANS: [&str; 3] = [
    "/v1/namespaces",
    "/v1/fences",
    "/roomcast.v1.Namespaces/Fences",
];

/// The running requests and streams of the limited tokens.
#[derive(Debug)]
pub(super) struct TokenLimits {
    requests: Arc<Limiter<ApiToken>>,
    scans: Arc<Limiter<ApiToken>>,
    streams: Arc<Limiter<ApiToken>>,
    backends: Arc<Limiter<ApiToken>>,
}

impl Default for TokenLimits {
    fn default() -> Self {
        Self {
            requests: table::TOKEN_REQUESTS.limiter(),
            scans: table::TOKEN_SCANS.limiter(),
            streams: table::TOKEN_STREAMS.limiter(),
            backends: table::TOKEN_BACKENDS.limiter(),
        }
    }
}

impl TokenLimits {
    /// Takes one slot for the token with this name.
    pub(super) fn reserve(&self, name: &str, rule: Rule) -> Result<Permit<ApiToken>, Refusal> {
        let (limiter, kind) = match (rule.is_stream, rule.scope) {
            _ if SCANS.contains(&rule.path) => (&self.scans, "concurrent scans"),
            (false, _) => (&self.requests, "concurrent requests"),
            (true, Scope::Backend) => (&self.backends, "backends"),
            (true, _) => (&self.streams, "streams"),
        };
        limiter.try_reserve(&ApiToken::new(name), 1).ok_or_else(|| {
            let message = format!("the token {name} has used up its share of this node's {kind}");
            Refusal::new(Code::Overloaded, message)
        })
    }
}

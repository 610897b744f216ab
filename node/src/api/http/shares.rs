//! Divides the port's concurrent requests and streams among the tokens that are limited to
//! namespaces.

use std::sync::Arc;

use roomcast_platform::memory::{Pool, Reservation};
use roomcast_platform::metrics;
use roomcast_types::limits;

use super::scopes::Rule;
use crate::config::Scope;
use crate::socketio::{Code, Refusal};

/// The reads whose cost grows with the number of all namespaces.
const SCANS: [&str; 3] = [
    "/v1/namespaces",
    "/v1/fences",
    "/roomcast.v1.Namespaces/Fences",
];

/// Pools whose unit is one request or stream, and whose owners are the names of tokens.
#[derive(Debug)]
pub(super) struct Shares {
    requests: Arc<Pool>,
    scans: Arc<Pool>,
    streams: Arc<Pool>,
    backends: Arc<Pool>,
}

impl Default for Shares {
    fn default() -> Self {
        Self {
            requests: Pool::new("token_requests", limits::LIMITED_REQUESTS_MAX),
            scans: Pool::new("token_scans", limits::LIMITED_SCANS_MAX),
            streams: Pool::new("token_streams", limits::LIMITED_FOLLOWERS_MAX),
            backends: Pool::new("token_backends", limits::LIMITED_BACKENDS_MAX),
        }
    }
}

impl Shares {
    /// Takes one slot for the token with this name.
    pub(super) fn take(&self, name: &str, rule: Rule) -> Result<Reservation, Refusal> {
        let (pool, kind) = match (rule.is_stream, rule.scope) {
            _ if SCANS.contains(&rule.path) => (&self.scans, "concurrent scans"),
            (false, _) => (&self.requests, "concurrent requests"),
            (true, Scope::Backend) => (&self.backends, "backends"),
            (true, _) => (&self.streams, "streams"),
        };
        if let Some(slot) = pool.try_reserve(name, 1) {
            if pool.held_by(name) <= pool.capacity() / limits::LIMITED_TOKEN_PARTS {
                return Ok(slot);
            }
            metrics::overloads(pool.name()).increment(1);
        }
        let message = format!("the token {name} has used up its share of this node's {kind}");
        Err(Refusal::new(Code::Overloaded, message))
    }
}

//! The application's handshake filter, equivalent to Socket.IO's `allowRequest`.

use std::fmt;
use std::future::Future;
use std::sync::Arc;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use http::HeaderMap;
use roomcast_engine::{Denied, Forbidden, Handshake, Refused};
use roomcast_types::limits;
use tokio::time::timeout;

use super::catch_panic::catch_panic;

type Allow = dyn Fn(Handshake) -> BoxFuture<'static, Result<HeaderMap, Forbidden>> + Send + Sync;

/// A filter that accepts or rejects each Engine.IO handshake, before a connection exists.
#[derive(Clone)]
pub(crate) struct Gate(Arc<Allow>);

impl fmt::Debug for Gate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Gate")
    }
}

impl Gate {
    /// Creates a filter from a function that returns extra response headers, or rejects the
    /// handshake.
    pub(crate) fn new<F, R>(allow: F) -> Self
    where
        F: Fn(Handshake) -> R + Send + Sync + 'static,
        R: Future<Output = Result<HeaderMap, Forbidden>> + Send + 'static,
    {
        Self(Arc::new(move |handshake| allow(handshake).boxed()))
    }

    /// Runs the filter. A timeout or a panic is a temporary failure.
    pub(crate) async fn check(&self, handshake: &Handshake) -> Result<HeaderMap, Denied> {
        let verdict = catch_panic("allow", async { (self.0)(handshake.clone()).await });
        match timeout(limits::ALLOW_DEADLINE, verdict).await {
            Ok(Some(allowed)) => Ok(allowed?),
            Ok(None) | Err(_) => Err(Denied::Refused(Refused {
                retry_after_s: limits::RETRY_AFTER_S,
                reason: "the application's handshake filter failed or timed out".to_owned(),
            })),
        }
    }
}

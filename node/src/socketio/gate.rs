//! What an application says to a client before that has a session, as `allowRequest` of Socket.IO.

use std::fmt;
use std::future::Future;
use std::sync::Arc;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use http::HeaderMap;
use tokio::time::timeout;

use super::caught::caught;
use roomcast_core::limits;
use roomcast_engine::{Denied, Forbidden, Handshake, Refused};

type Allow = dyn Fn(Handshake) -> BoxFuture<'static, Result<HeaderMap, Forbidden>> + Send + Sync;

/// Asks the application about each handshake.
#[derive(Clone)]
pub struct Gate(Arc<Allow>);

impl fmt::Debug for Gate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Gate")
    }
}

impl Gate {
    /// `allow` gives the headers of the answer, or refuses.
    pub fn new<F, R>(allow: F) -> Self
    where
        F: Fn(Handshake) -> R + Send + Sync + 'static,
        R: Future<Output = Result<HeaderMap, Forbidden>> + Send + 'static,
    {
        Self(Arc::new(move |handshake| allow(handshake).boxed()))
    }

    /// The answer. One that does not come passes by itself; a panic admits nobody.
    pub(super) async fn ask(&self, handshake: &Handshake) -> Result<HeaderMap, Denied> {
        let asked = caught("allow", (self.0)(handshake.clone()));
        match timeout(limits::ALLOW_DEADLINE, asked).await {
            Ok(Some(allowed)) => Ok(allowed?),
            Ok(None) => Err(Denied::Forbidden(Forbidden {
                message: "internal error".to_owned(),
            })),
            Err(_) => Err(Denied::Refused(Refused {
                retry_after_s: limits::RETRY_AFTER_S,
                reason: "the application has not answered in time".to_owned(),
            })),
        }
    }
}

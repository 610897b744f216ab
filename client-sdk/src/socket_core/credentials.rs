//! Calls a socket's auth provider until it returns credentials.

use std::panic::AssertUnwindSafe;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::FutureExt;
use serde_json::{Map, Value};
use tokio::time::{sleep, timeout};

use crate::auth::{FetchTask, Provider, RetryPolicy};
use crate::backoff::Backoff;
use crate::socket_core::state::SocketCore;

impl SocketCore {
    /// Starts a task that fetches credentials and passes them to `then`.
    pub(super) fn fetch_credentials(
        self: &Arc<Self>,
        provider: Provider,
        then: fn(&Self, Map<String, Value>),
    ) -> FetchTask {
        let fetch = fetch_with_retries(provider, Arc::downgrade(self), self.retry_policy, then);
        FetchTask::new(tokio::spawn(fetch))
    }
}

async fn fetch_with_retries(
    provider: Provider,
    socket: Weak<SocketCore>,
    retry_policy: RetryPolicy,
    then: fn(&SocketCore, Map<String, Value>),
) {
    let mut backoff = Backoff::new(retry_policy.backoff);
    loop {
        let result = call_provider(&provider, retry_policy.timeout).await;
        // The client may have been dropped meanwhile.
        let Some(socket) = socket.upgrade() else {
            return;
        };
        match result {
            Ok(auth) => return then(&socket, auth),
            Err(error) => socket.on_auth_failure(error),
        }
        drop(socket);
        sleep(backoff.next_delay(rand::random())).await;
    }
}

/// Calls the provider once. Catches panics, which would leave the socket waiting forever.
async fn call_provider(
    provider: &Provider,
    deadline: Duration,
) -> Result<Map<String, Value>, String> {
    let call = AssertUnwindSafe(async { provider().await }).catch_unwind();
    match timeout(deadline, call).await {
        Ok(Ok(Ok(Value::Object(auth)))) => Ok(auth),
        Ok(Ok(Ok(_))) => Err("the auth provider did not return a JSON object".to_owned()),
        Ok(Ok(Err(error))) => Err(error),
        Ok(Err(_panic)) => Err("the auth provider panicked".to_owned()),
        Err(_elapsed) => Err(format!(
            "the auth provider did not return within {deadline:?}"
        )),
    }
}

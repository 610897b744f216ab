//! Calls a socket's auth provider until it returns credentials.

use std::sync::{Arc, Weak};

use serde_json::{Map, Value};
use tokio::time::sleep;

use crate::auth::{FetchTask, Provider, RetryPolicy, call_provider};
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
        let result = call_provider(async { provider().await }, retry_policy.timeout).await;
        // The client may have been dropped meanwhile.
        let Some(socket) = socket.upgrade() else {
            return;
        };
        match result {
            Ok(Value::Object(auth)) => return then(&socket, auth),
            Ok(_) => {
                socket.on_auth_failure("the auth provider did not return a JSON object".into())
            }
            Err(error) => socket.on_auth_failure(error),
        }
        drop(socket);
        sleep(backoff.next_delay(rand::random())).await;
    }
}

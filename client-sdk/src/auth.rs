//! [`Auth`]: the credentials in a socket's CONNECT packet, either fixed or fetched from a provider
//! for each connect.

use std::fmt;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use roomcast_proto::engineio::base64;
use serde_json::{Map, Value};
use tokio_util::task::AbortOnDropHandle;

use crate::backoff::BackoffOptions;

/// Fetches credentials from the application. The error is a human-readable message.
pub(crate) type Provider = Arc<dyn Fn() -> BoxFuture<'static, Result<Value, String>> + Send + Sync>;

/// A socket's credentials, for [`SubscriptionBuilder::auth`](crate::SubscriptionBuilder::auth).
///
/// ```
/// use roomcast_client::Auth;
/// use serde_json::json;
///
/// # async fn login() -> Result<String, std::io::Error> { Ok("t".into()) }
/// let fixed = Auth::token("eyJhbGciOi…");
/// let fresh = Auth::fresh_token(|| async { login().await }); // called for each connect
/// let other = Auth::from(json!({"token": "eyJhbGciOi…", "device": 7}));
/// ```
#[derive(Clone)]
pub struct Auth(pub(crate) Source);

/// The source of the CONNECT payload's fields.
#[derive(Clone)]
pub(crate) enum Source {
    Fixed(Value),
    /// Called for each connect.
    Provider(Provider),
}

impl Auth {
    /// Sends the same `{"token": …}` with every connect. After the token expires, the server
    /// rejects the next connect, so use [`Auth::fresh_token`] for tokens that expire.
    pub fn token(token: impl Into<String>) -> Self {
        Self(Source::Fixed(token_payload(token.into())))
    }

    /// Calls `provider` for each connect and sends its result as `{"token": …}`.
    ///
    /// If the provider fails or takes longer than `connect_timeout`, it is retried with `backoff`.
    /// [`Socket::state`](crate::Socket::state) shows the failure. The token of another user
    /// starts a new session, and the previous user's unsent events are discarded.
    pub fn fresh_token<P, F, E>(provider: P) -> Self
    where
        P: Fn() -> F + Send + Sync + 'static,
        F: Future<Output = Result<String, E>> + Send + 'static,
        E: fmt::Display,
    {
        Self::from_provider(move || {
            let result = provider();
            async move { result.await.map(token_payload) }
        })
    }

    /// Like [`Auth::fresh_token`], but `provider` returns the whole JSON object.
    pub fn fresh<P, F, E>(provider: P) -> Self
    where
        P: Fn() -> F + Send + Sync + 'static,
        F: Future<Output = Result<Value, E>> + Send + 'static,
        E: fmt::Display,
    {
        Self::from_provider(provider)
    }

    fn from_provider<P, F, E>(provider: P) -> Self
    where
        P: Fn() -> F + Send + Sync + 'static,
        F: Future<Output = Result<Value, E>> + Send + 'static,
        E: fmt::Display,
    {
        Self(Source::Provider(Arc::new(move || {
            let result = provider();
            async move { result.await.map_err(|error| error.to_string()) }.boxed()
        })))
    }
}

impl From<Value> for Auth {
    fn from(value: Value) -> Self {
        Self(Source::Fixed(value))
    }
}

impl fmt::Debug for Auth {
    /// Omits the value, which is a secret.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self.0 {
            Source::Fixed(_) => "Auth::Fixed",
            Source::Provider(_) => "Auth::Fresh",
        })
    }
}

fn token_payload(token: String) -> Value {
    let members = [("token".to_owned(), Value::String(token))];
    Value::Object(Map::from_iter(members))
}

/// Reads a claim of a JWT without verifying the token.
pub(crate) fn claim(token: &str, name: &str) -> Option<Value> {
    let json = base64::decode_loose(token.split('.').nth(1)?.as_bytes());
    crate::wire::read(&json)
        .ok()?
        .get_mut(name)
        .map(Value::take)
}

/// Calls a provider once. Catches panics, which would leave the socket waiting forever.
pub(crate) async fn call_provider<T>(
    call: impl Future<Output = Result<T, String>>,
    deadline: Duration,
) -> Result<T, String> {
    match tokio::time::timeout(deadline, AssertUnwindSafe(call).catch_unwind()).await {
        Ok(Ok(result)) => result,
        Ok(Err(_panic)) => Err("the auth provider panicked".to_owned()),
        Err(_elapsed) => Err(format!(
            "the auth provider did not return within {deadline:?}"
        )),
    }
}

/// The timeout and the backoff for calls to an auth provider.
#[derive(Debug, Clone, Copy)]
pub(crate) struct RetryPolicy {
    pub(crate) timeout: Duration,
    pub(crate) backoff: BackoffOptions,
}

/// The state of fetching credentials for the next CONNECT.
#[derive(Default)]
pub(crate) enum Credentials {
    /// The provider has not been called since the last connect.
    #[default]
    NotRequested,
    /// A call is in progress.
    Fetching(FetchTask),
    /// The provider has returned credentials.
    Ready(Map<String, Value>),
}

/// A task that calls the provider until it succeeds. Dropping this aborts the task.
pub(crate) type FetchTask = AbortOnDropHandle<()>;

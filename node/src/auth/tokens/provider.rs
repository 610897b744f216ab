//! Keeps an OpenID provider's keys up to date in the background.
//!
//! Keys are trusted for ten minutes, so a withdrawn key soon stops working. While the provider is
//! unreachable, its last keys are used for up to an hour. A single task does the fetching, so a
//! client that disconnects does not cancel a fetch that other clients wait for.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use roomcast_base::logging::LogThrottle;
use roomcast_base::metrics;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep_until, timeout};
use tokio_util::sync::CancellationToken;

use super::VerifyError;
use super::fetch::Client;
use crate::auth::jwt::{InvalidToken, Keys, SignatureCheck, UnverifiedToken, VerifiedToken};

/// The interval between fetches.
const REFRESH: Duration = Duration::from_secs(5 * 60);
/// The interval after a failed fetch.
const RETRY: Duration = Duration::from_secs(30);
/// The minimum interval when tokens name an unknown key. Anyone can create such a token.
const REFRESH_MIN: Duration = Duration::from_secs(10);
/// How long keys are trusted while the provider responds.
const TRUSTED: Duration = Duration::from_secs(10 * 60);
/// How long keys are trusted while the provider is unreachable.
const TRUSTED_WHILE_UNREACHABLE: Duration = Duration::from_secs(60 * 60);
/// The timeout of one fetch.
const FETCH_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a token waits for the next fetch to finish.
const FETCH_WAIT_MAX: Duration = Duration::from_secs(20);

const BAD_SIGNATURE: &str = "its signature matches no key of its issuer";

static FETCH_FAILED: LogThrottle = LogThrottle::new();

type Fetch = dyn Fn() -> BoxFuture<'static, Result<Keys, String>> + Send + Sync;

pub(super) struct Provider {
    /// The `iss` claim of the provider's tokens.
    issuer: String,
    fetch: Box<Fetch>,
    state: watch::Sender<KeyState>,
    /// Notified when a caller needs newer keys.
    refresh_wanted: Notify,
}

/// The result of the latest fetches.
#[derive(Clone, Default)]
struct KeyState {
    keys: Option<Arc<Keys>>,
    /// When the fetch that returned `keys` started.
    since: Option<Instant>,
    /// Whether the last fetch failed.
    is_unreachable: bool,
    /// Whether a fetch is in progress.
    is_fetching: bool,
    /// The number of finished fetches.
    fetch_count: u64,
}

impl fmt::Debug for Provider {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Provider").field(&self.issuer).finish()
    }
}

impl Provider {
    pub(super) fn new(issuer: &str, client: Arc<Client>) -> Arc<Self> {
        let own = issuer.to_owned();
        Self::fetching(issuer, move || {
            let (client, issuer) = (Arc::clone(&client), own.clone());
            Box::pin(async move { client.keys(&issuer).await })
        })
    }

    pub(super) fn fetching(
        issuer: &str,
        fetch: impl Fn() -> BoxFuture<'static, Result<Keys, String>> + Send + Sync + 'static,
    ) -> Arc<Self> {
        Arc::new(Self {
            issuer: issuer.to_owned(),
            fetch: Box::new(fetch),
            state: watch::Sender::new(KeyState::default()),
            refresh_wanted: Notify::new(),
        })
    }

    pub(super) fn issuer(&self) -> &str {
        &self.issuer
    }

    /// Verifies a token's signature. Returns its contents and the keys that verified it.
    pub(super) async fn verify_signature(
        &self,
        token: &UnverifiedToken<'_>,
    ) -> Result<(VerifiedToken, Arc<Keys>), VerifyError> {
        let keys = self.keys().await.ok_or(VerifyError::Unavailable)?;
        match token.verify_signature(&keys) {
            SignatureCheck::Valid(verified) => return Ok((verified, keys)),
            SignatureCheck::Invalid => return Err(InvalidToken::invalid(BAD_SIGNATURE).into()),
            // The provider may have rotated its keys since the last fetch.
            SignatureCheck::UnknownKey => self.next_fetch().await,
        }
        let state = self.state.borrow().clone();
        let keys = state.keys.filter(|_| !state.is_unreachable);
        let keys = keys.ok_or(VerifyError::Unavailable)?;
        match token.verify_signature(&keys) {
            SignatureCheck::Valid(verified) => Ok((verified, keys)),
            SignatureCheck::Invalid | SignatureCheck::UnknownKey => {
                Err(InvalidToken::invalid(BAD_SIGNATURE).into())
            }
        }
    }

    /// Returns the keys that are currently trusted. Waits for a fetch only if the last one did not
    /// fail.
    async fn keys(&self) -> Option<Arc<Keys>> {
        let state = self.state.borrow().clone();
        if let Some(keys) = state.trusted() {
            return Some(keys);
        }
        if state.is_unreachable {
            self.refresh_wanted.notify_one();
            return None;
        }
        self.next_fetch().await;
        self.state.borrow().trusted()
    }

    /// Waits until the current fetch has finished, or the next one if none is in progress.
    async fn next_fetch(&self) {
        let mut state = self.state.subscribe();
        let KeyState {
            fetch_count,
            is_fetching,
            ..
        } = *state.borrow_and_update();
        if !is_fetching {
            self.refresh_wanted.notify_one();
        }
        let next = state.wait_for(|state| state.fetch_count > fetch_count);
        if timeout(FETCH_WAIT_MAX, next).await.is_err() {
            tracing::debug!(
                issuer = self.issuer,
                "timed out waiting for the provider's keys"
            );
        }
    }

    /// Fetches keys periodically until `stop` is cancelled.
    pub(super) async fn run(self: Arc<Self>, stop: CancellationToken) {
        loop {
            let started = Instant::now();
            tokio::select! {
                () = stop.cancelled() => return,
                () = self.refresh(started) => {}
            }
            let pause = match self.state.borrow().is_unreachable {
                true => RETRY,
                false => REFRESH,
            };
            let refresh_wanted = async {
                self.refresh_wanted.notified().await;
                sleep_until(started + REFRESH_MIN).await;
            };
            tokio::select! {
                () = stop.cancelled() => return,
                () = sleep_until(started + pause) => {}
                () = refresh_wanted => {}
            }
        }
    }

    async fn refresh(&self, started: Instant) {
        self.state.send_modify(|state| state.is_fetching = true);
        let fetched = timeout(FETCH_TIMEOUT, (self.fetch)()).await;
        let fetched = fetched.unwrap_or_else(|_| Err("the request timed out".to_owned()));
        let outcome = if fetched.is_ok() { "fetched" } else { "failed" };
        metrics::key_fetches(outcome).increment(1);
        if let Err(error) = &fetched {
            FETCH_FAILED.count(&format!("{}: {error}", self.issuer), |issuer, count| {
                tracing::warn!(issuer, count, "cannot fetch the keys of a token provider");
            });
        }
        self.state.send_modify(|state| {
            state.update(fetched, started);
            state.is_fetching = false;
            state.fetch_count += 1;
        });
    }
}

impl KeyState {
    fn trusted(&self) -> Option<Arc<Keys>> {
        let time = if self.is_unreachable {
            TRUSTED_WHILE_UNREACHABLE
        } else {
            TRUSTED
        };
        let is_trusted = self.since?.elapsed() < time;
        self.keys.clone().filter(|_| is_trusted)
    }

    fn update(&mut self, fetched: Result<Keys, String>, started: Instant) {
        self.is_unreachable = fetched.is_err();
        match fetched {
            Ok(keys) => {
                self.since = Some(started);
                // Keep the `Arc` if the keys are unchanged, so that cached tokens stay valid.
                if self.keys.as_deref() != Some(&keys) {
                    self.keys = Some(Arc::new(keys));
                }
            }
            Err(_) if self.trusted().is_none() => self.keys = None,
            Err(_) => {}
        }
    }
}

#[cfg(test)]
mod tests;

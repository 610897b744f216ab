//! Keeps an OpenID provider's keys up to date in the background.
//!
//! Keys are trusted for ten minutes, so a withdrawn key soon stops working. While the provider is
//! unreachable, its last keys are used for up to an hour. A single task does the fetching, so a
//! client that disconnects does not cancel a fetch that other clients wait for.
//!
//! After a failed fetch, the node adopts the newest copy from its disk or from another node. A copy
//! keeps its age, so the limit of an hour holds across restarts.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::future::BoxFuture;
use http::Uri;
use roomcast_platform::clock::unix_ms;
use roomcast_platform::logging::LogThrottle;
use roomcast_platform::metrics;
use roomcast_platform::shutdown::Tasks;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep_until, timeout};
use tokio_util::sync::CancellationToken;

use super::VerifyError;
use super::copies::{KeyCopy, KeyStore};
use super::fetch::Client;
use crate::auth::jwt::{InvalidToken, Keys, SignatureCheck, UnverifiedToken, VerifiedToken};

/// The interval between fetches.
const REFRESH: Duration = Duration::from_secs(5 * 60);
/// The interval after a failed fetch.
const RETRY: Duration = Duration::from_secs(30);
/// The minimum interval. It applies while the node has no keys, and when tokens name an unknown
/// key. Anyone can create such a token.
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

/// The keys, and the JSON from which they were parsed.
type Fetched = Result<(Keys, String), String>;
type Fetch = dyn Fn() -> BoxFuture<'static, Fetched> + Send + Sync;

pub(super) struct Provider {
    /// The `iss` claim of the provider's tokens.
    issuer: String,
    fetch: Box<Fetch>,
    state: watch::Sender<KeyState>,
    /// Notified when a caller needs newer keys.
    refresh_wanted: Notify,
    is_started: AtomicBool,
    /// Cancelled when the document no longer has this provider.
    retired: CancellationToken,
}

/// The result of the latest fetches.
#[derive(Clone, Default)]
struct KeyState {
    keys: Option<Arc<Keys>>,
    /// When the fetch that returned `keys` started.
    since: Option<Instant>,
    /// The provider's latest known response. If there are `keys`, they came from it.
    copy: Option<Arc<KeyCopy>>,
    /// Whether this node has had keys, or has found that no running node has any. Never reset,
    /// because a long outage would otherwise make all nodes unready at once.
    is_settled: bool,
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
    pub(super) fn new(issuer: &str, url: Option<Uri>, client: Arc<Client>) -> Arc<Self> {
        let own = issuer.to_owned();
        Self::fetching(issuer, move || {
            let (client, issuer, url) = (Arc::clone(&client), own.clone(), url.clone());
            Box::pin(async move { client.keys(&issuer, url).await })
        })
    }

    pub(super) fn fetching(
        issuer: &str,
        fetch: impl Fn() -> BoxFuture<'static, Fetched> + Send + Sync + 'static,
    ) -> Arc<Self> {
        Arc::new(Self {
            issuer: issuer.to_owned(),
            fetch: Box::new(fetch),
            state: watch::Sender::new(KeyState::default()),
            refresh_wanted: Notify::new(),
            is_started: AtomicBool::new(false),
            retired: CancellationToken::new(),
        })
    }

    pub(super) fn issuer(&self) -> &str {
        &self.issuer
    }

    /// Whether the search for the first keys has ended.
    pub(super) fn is_settled(&self) -> bool {
        self.state.borrow().is_settled
    }

    /// Returns the provider's latest known response.
    pub(super) fn copy(&self) -> Option<KeyCopy> {
        self.state.borrow().copy.as_deref().cloned()
    }

    /// Whether the provider may still publish a key. An outage is no evidence of a removal.
    pub(super) fn may_have_key(&self, fingerprint: u64) -> bool {
        let state = self.state.borrow();
        state
            .keys
            .as_ref()
            .is_none_or(|keys| keys.contains(fingerprint))
    }

    /// Verifies a token's signature. Returns its contents and the keys that verified it.
    ///
    /// Anyone can make a token wait for a fetch, so the token waits as text. Its parsed claims can
    /// be a hundred times larger.
    pub(super) async fn verify_signature(
        &self,
        text: &str,
        identity_claim: &str,
    ) -> Result<(VerifiedToken, Arc<Keys>), VerifyError> {
        let verify = |keys: &Keys| {
            UnverifiedToken::read(text)
                .map(|token| token.identified_by(identity_claim).verify_signature(keys))
        };
        let keys = self.keys().await.ok_or(VerifyError::Unavailable)?;
        match verify(&keys)? {
            SignatureCheck::Valid(verified) => return Ok((verified, keys)),
            SignatureCheck::Invalid => return Err(InvalidToken::invalid(BAD_SIGNATURE).into()),
            // The provider may have rotated its keys since the last fetch.
            SignatureCheck::UnknownKey => self.next_fetch().await,
        }
        let state = self.state.borrow().clone();
        let keys = state.trusted().ok_or(VerifyError::Unavailable)?;
        match verify(&keys)? {
            SignatureCheck::Valid(verified) => Ok((verified, keys)),
            SignatureCheck::UnknownKey if state.is_unreachable => Err(VerifyError::Unavailable),
            SignatureCheck::UnknownKey => {
                let error = InvalidToken::invalid(BAD_SIGNATURE);
                Err(UnverifiedToken::read(text)?.without_key(error).into())
            }
            SignatureCheck::Invalid => Err(InvalidToken::invalid(BAD_SIGNATURE).into()),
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

    /// Starts the task that fetches the keys, unless it has been started before.
    pub(super) fn start(self: &Arc<Self>, store: &Arc<dyn KeyStore>, tasks: &Tasks) {
        if !self.is_started.swap(true, Ordering::Relaxed) {
            let run = Arc::clone(self).run(Arc::clone(store), tasks.token());
            tasks.spawn(self.retired.clone().run_until_cancelled_owned(run));
        }
    }

    /// Ends the task permanently, and clears the provider's alerts.
    pub(super) fn retire(&self) {
        self.retired.cancel();
        metrics::provider_keys(self.issuer.clone()).set(0);
        metrics::provider_unreachable(self.issuer.clone()).set(0);
        // Tokens that wait for a fetch continue at once.
        self.state.send_modify(|state| state.fetch_count += 1);
    }

    /// Fetches keys periodically until `stop` is cancelled.
    pub(super) async fn run(self: Arc<Self>, store: Arc<dyn KeyStore>, stop: CancellationToken) {
        // Peers can have the saved copy immediately. This node uses it only after a failed fetch.
        let saved = stop.run_until_cancelled(store.load(&self.issuer)).await;
        self.state
            .send_modify(|state| state.copy = saved.flatten().map(Arc::new));
        loop {
            let started = Instant::now();
            tokio::select! {
                () = stop.cancelled() => return,
                () = self.refresh(started, &*store) => {}
            }
            let pause = match &*self.state.borrow() {
                state if state.keys.is_none() => REFRESH_MIN,
                state if state.is_unreachable => RETRY,
                _ => REFRESH,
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

    async fn refresh(&self, started: Instant, store: &dyn KeyStore) {
        let (issuer, fetched_ms, saved) = (&self.issuer, unix_ms(), self.copy());
        self.state.send_modify(|state| state.is_fetching = true);
        let fetched = timeout(FETCH_TIMEOUT, (self.fetch)()).await;
        let fetched = fetched.unwrap_or_else(|_| Err("the request timed out".to_owned()));
        let outcome = if fetched.is_ok() { "fetched" } else { "failed" };
        metrics::key_fetches(outcome).increment(1);
        // Only this task changes the state.
        let mut state = self.state.borrow().clone();
        state.is_unreachable = fetched.is_err();
        match fetched {
            Ok((keys, jwks)) => {
                let copy = KeyCopy {
                    issuer: issuer.clone(),
                    fetched_ms,
                    jwks,
                };
                state.install(keys, copy, started);
            }
            Err(error) => {
                FETCH_FAILED.count(&format!("{issuer}: {error}"), |issuer, count| {
                    tracing::warn!(issuer, count, "cannot fetch the keys of a token provider");
                });
                let found = store.ask_peers().await;
                let copies = found.copies.into_iter().chain(saved.clone());
                state.adopt_newest(copies.filter(|copy| copy.issuer == *issuer));
                state.is_settled |= !found.is_partial;
                state.keys = state.trusted();
            }
        }
        let count = state.keys.as_deref().map_or(0, Keys::count);
        metrics::provider_keys(issuer.clone()).set(count as f64);
        metrics::provider_unreachable(issuer.clone()).set(u8::from(state.is_unreachable));
        state.is_fetching = false;
        state.fetch_count += 1;
        self.state.send_replace(state);
        if let Some(copy) = self.copy().filter(|copy| Some(copy) != saved.as_ref()) {
            store.save(copy).await;
        }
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

    /// Uses the newest of the copies that are valid and still trusted.
    fn adopt_newest(&mut self, copies: impl Iterator<Item = KeyCopy>) {
        // Keys that were in use are replaced only by newer keys, even after they have expired.
        let used_ms = self.since.and(self.copy.as_ref()).map(|own| own.fetched_ms);
        let usable = copies
            .filter(|copy| Some(copy.fetched_ms) > used_ms)
            .filter_map(|copy| {
                let age = copy.age().filter(|age| *age < TRUSTED_WHILE_UNREACHABLE)?;
                Some((
                    Keys::set(&copy.jwks).ok()?,
                    copy,
                    Instant::now().checked_sub(age)?,
                ))
            });
        if let Some((keys, copy, since)) = usable.max_by_key(|(_, copy, _)| copy.fetched_ms) {
            let (issuer, age_s) = (&copy.issuer, since.elapsed().as_secs());
            tracing::info!(issuer, age_s, "using a copy of a token provider's keys");
            self.install(keys, copy, since);
        }
    }

    fn install(&mut self, keys: Keys, copy: KeyCopy, since: Instant) {
        // Keep the `Arc` if the keys are unchanged, so that cached tokens stay valid.
        if self.keys.as_deref() != Some(&keys) {
            if keys.count() == 0 {
                let (issuer, skipped) = (&copy.issuer, keys.warnings.join("; "));
                tracing::warn!(issuer, skipped, "a token provider publishes no usable key");
            }
            self.keys = Some(Arc::new(keys));
        }
        self.copy = Some(Arc::new(copy));
        self.since = Some(since);
        self.is_settled = true;
    }
}

#[cfg(test)]
mod tests;

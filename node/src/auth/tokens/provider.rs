//! Keeps an OpenID provider's keys up to date in the background.
//!
//! Keys are trusted for ten minutes, so a withdrawn key soon stops working. While the provider is
//! unreachable, its last keys are used for up to an hour. A single task does the fetching, so a
//! client that disconnects does not cancel a fetch that other clients wait for.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep_until, timeout};
use tokio_util::sync::CancellationToken;

use super::Unverified;
use super::fetch::Client;
use crate::auth::jwt::{Keys, Proof, Refused, Unproven, Verified};
use roomcast_base::logging::Seldom;
use roomcast_base::metrics;

/// The interval between fetches.
const REFRESH: Duration = Duration::from_secs(5 * 60);
/// The interval after a failed fetch.
const RETRY: Duration = Duration::from_secs(30);
/// The minimum interval when tokens name an unknown key. Anyone can create such a token.
const AGAIN: Duration = Duration::from_secs(10);
/// How long keys are trusted while the provider responds.
const TRUSTED: Duration = Duration::from_secs(10 * 60);
/// How long keys are trusted while the provider is unreachable.
const KEPT: Duration = Duration::from_secs(60 * 60);
/// The timeout of one fetch.
const DEADLINE: Duration = Duration::from_secs(5);
/// How long a token waits for the next fetch to finish.
const PATIENCE: Duration = Duration::from_secs(20);

const FORGED: &str = "its signature matches no key of its issuer";

static AWAY: Seldom = Seldom::new();

type Fetch = dyn Fn() -> BoxFuture<'static, Result<Keys, String>> + Send + Sync;

pub(super) struct Provider {
    /// The `iss` claim of the provider's tokens.
    issuer: String,
    fetch: Box<Fetch>,
    known: watch::Sender<Known>,
    /// Notified when a caller needs newer keys.
    wanted: Notify,
}

/// The result of the latest fetches.
#[derive(Clone, Default)]
struct Known {
    keys: Option<Arc<Keys>>,
    /// When the fetch that returned `keys` started.
    since: Option<Instant>,
    /// Whether the last fetch failed.
    is_away: bool,
    /// Whether a fetch is in progress.
    is_asking: bool,
    /// The number of finished fetches.
    ended: u64,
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
            known: watch::Sender::new(Known::default()),
            wanted: Notify::new(),
        })
    }

    pub(super) fn issuer(&self) -> &str {
        &self.issuer
    }

    /// Verifies a token's signature. Returns its contents and the keys that verified it.
    pub(super) async fn prove(
        &self,
        token: &Unproven<'_>,
    ) -> Result<(Verified, Arc<Keys>), Unverified> {
        let keys = self.keys().await.ok_or(Unverified::Later)?;
        match token.prove(&keys) {
            Proof::Genuine(verified) => return Ok((verified, keys)),
            Proof::Forged => return Err(Refused::invalid(FORGED).into()),
            // The provider may have rotated its keys since the last fetch.
            Proof::UnknownKey => self.next_fetch().await,
        }
        let known = self.known.borrow().clone();
        let keys = known.keys.filter(|_| !known.is_away);
        let keys = keys.ok_or(Unverified::Later)?;
        match token.prove(&keys) {
            Proof::Genuine(verified) => Ok((verified, keys)),
            Proof::Forged | Proof::UnknownKey => Err(Refused::invalid(FORGED).into()),
        }
    }

    /// Returns the keys that are currently trusted. Waits for a fetch only if the last one did not
    /// fail.
    async fn keys(&self) -> Option<Arc<Keys>> {
        let known = self.known.borrow().clone();
        if let Some(keys) = known.trusted() {
            return Some(keys);
        }
        if known.is_away {
            self.wanted.notify_one();
            return None;
        }
        self.next_fetch().await;
        self.known.borrow().trusted()
    }

    /// Waits until the current fetch has finished, or the next one if none is in progress.
    async fn next_fetch(&self) {
        let mut known = self.known.subscribe();
        let Known {
            ended, is_asking, ..
        } = *known.borrow_and_update();
        if !is_asking {
            self.wanted.notify_one();
        }
        let next = known.wait_for(|known| known.ended > ended);
        if timeout(PATIENCE, next).await.is_err() {
            tracing::debug!(
                issuer = self.issuer,
                "timed out waiting for the provider's keys"
            );
        }
    }

    /// Fetches keys periodically until `stop` is cancelled.
    pub(super) async fn run(self: Arc<Self>, stop: CancellationToken) {
        loop {
            let began = Instant::now();
            tokio::select! {
                () = stop.cancelled() => return,
                () = self.ask(began) => {}
            }
            let pause = match self.known.borrow().is_away {
                true => RETRY,
                false => REFRESH,
            };
            let wanted = async {
                self.wanted.notified().await;
                sleep_until(began + AGAIN).await;
            };
            tokio::select! {
                () = stop.cancelled() => return,
                () = sleep_until(began + pause) => {}
                () = wanted => {}
            }
        }
    }

    async fn ask(&self, began: Instant) {
        self.known.send_modify(|known| known.is_asking = true);
        let fetched = timeout(DEADLINE, (self.fetch)()).await;
        let fetched = fetched.unwrap_or_else(|_| Err("the request timed out".to_owned()));
        let outcome = if fetched.is_ok() { "fetched" } else { "failed" };
        metrics::key_fetches(outcome).increment(1);
        if let Err(error) = &fetched {
            AWAY.count(&format!("{}: {error}", self.issuer), |issuer, count| {
                tracing::warn!(issuer, count, "cannot fetch the keys of a token provider");
            });
        }
        self.known.send_modify(|known| {
            known.take(fetched, began);
            known.is_asking = false;
            known.ended += 1;
        });
    }
}

impl Known {
    fn trusted(&self) -> Option<Arc<Keys>> {
        let time = if self.is_away { KEPT } else { TRUSTED };
        let is_trusted = self.since?.elapsed() < time;
        self.keys.clone().filter(|_| is_trusted)
    }

    fn take(&mut self, fetched: Result<Keys, String>, began: Instant) {
        self.is_away = fetched.is_err();
        match fetched {
            Ok(keys) => {
                self.since = Some(began);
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

//! A provider's keys: fetched in the background, shared by all who need them.
//!
//! Keys are trusted for ten minutes, so that one that was taken away soon counts for nothing. When
//! the provider does not answer, its last keys serve for an hour. One task asks it, so a client
//! that leaves takes nothing from others that wait.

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

/// From one fetch to the next.
const REFRESH: Duration = Duration::from_secs(5 * 60);
/// The same after one that failed.
const RETRY: Duration = Duration::from_secs(30);
/// The same when a token names an unknown key: anybody can write such a token.
const AGAIN: Duration = Duration::from_secs(10);
/// How long keys are trusted while the provider answers.
const TRUSTED: Duration = Duration::from_secs(10 * 60);
/// How long they are while it does not.
const KEPT: Duration = Duration::from_secs(60 * 60);
/// How long a fetch may take.
const DEADLINE: Duration = Duration::from_secs(5);
/// How long a token waits for the next one to end.
const PATIENCE: Duration = Duration::from_secs(20);

const FORGED: &str = "none of its issuer's keys has signed it";

static AWAY: Seldom = Seldom::new();

type Fetch = dyn Fn() -> BoxFuture<'static, Result<Keys, String>> + Send + Sync;

pub(super) struct Provider {
    /// As its tokens have it.
    issuer: String,
    fetch: Box<Fetch>,
    known: watch::Sender<Known>,
    /// Somebody waits for newer keys.
    wanted: Notify,
}

/// What the last fetches have brought.
#[derive(Clone, Default)]
struct Known {
    keys: Option<Arc<Keys>>,
    /// When the fetch that brought them began.
    since: Option<Instant>,
    /// The last fetch failed.
    is_away: bool,
    /// One is under way.
    is_asking: bool,
    /// How many have ended.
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

    /// What a token says, and the keys that have proved it.
    pub(super) async fn prove(
        &self,
        token: &Unproven<'_>,
    ) -> Result<(Verified, Arc<Keys>), Unverified> {
        let keys = self.keys().await.ok_or(Unverified::Later)?;
        match token.prove(&keys) {
            Proof::Genuine(verified) => return Ok((verified, keys)),
            Proof::Forged => return Err(Refused::invalid(FORGED).into()),
            // It may have been signed with a key that is newer than these.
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

    /// The keys that are trusted now. Waits only where a fetch may bring some.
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

    /// Waits for the end of the fetch that is under way, or else of the next.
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
            tracing::debug!(issuer = self.issuer, "nobody asks for its keys any more");
        }
    }

    /// Fetches keys until told to stop.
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
        let fetched = fetched.unwrap_or_else(|_| Err("no answer in time".to_owned()));
        let outcome = if fetched.is_ok() { "fetched" } else { "failed" };
        metrics::key_fetches(outcome).increment(1);
        if let Err(error) = &fetched {
            AWAY.count(&format!("{}: {error}", self.issuer), |issuer, count| {
                tracing::warn!(issuer, count, "keys of a provider cannot be fetched");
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
                // The same keys stay, and with them what they have proved.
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

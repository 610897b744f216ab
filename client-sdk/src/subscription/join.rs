//! Joins rooms in one session, with retries, and renews a room token.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};
use tokio_util::task::AbortOnDropHandle;

use crate::auth::{call_provider, claim};
use crate::backoff::Backoff;
use crate::pubsub::{ErrorCode, JoinOptions, Joined, PubsubError, RETRY_BACKOFF};
use crate::resume::SessionNumber;
use crate::socket::Socket;

/// A node accepts a token for 30 s after `exp`. The rest is a margin for the estimate of its clock.
const LEEWAY_S: f64 = 25.0;
/// Limits the rate of renewals if the provider returns tokens that are about to expire.
const LIFETIME_MIN_S: f64 = 1.0;
/// A token with a later or unreadable expiry is renewed as if it had this lifetime.
const LIFETIME_MAX_S: f64 = 86_400.0;
/// How often in a row a join replaces an expired or revoked token before it fails.
const STALE_RETRIES_MAX: usize = 2;
/// A revocation also covers the tokens that are issued later in the same second.
const STALE_PAUSE: Duration = Duration::from_secs(1);
/// How many provider calls, joins or renewals of a subscription run at once. The others wait.
const CONCURRENCY_MAX: usize = 64;

/// Keeps many token rooms from overloading the provider and from filling the socket's send queue.
pub(super) struct Permits {
    fetches: Semaphore,
    joins: Semaphore,
    /// Separate, because a join keeps its permit until the application polls.
    renewals: Semaphore,
}

impl Default for Permits {
    fn default() -> Self {
        Self {
            fetches: Semaphore::new(CONCURRENCY_MAX),
            joins: Semaphore::new(CONCURRENCY_MAX),
            renewals: Semaphore::new(CONCURRENCY_MAX),
        }
    }
}

/// Fetches the token of one room. `None` denies the room.
pub(super) type TokenProvider =
    Arc<dyn Fn() -> BoxFuture<'static, Result<Option<String>, String>> + Send + Sync>;

/// The acknowledgement of a join, and the room token that it has used.
pub(super) type JoinResult = Result<(Joined, Option<String>), PubsubError>;

/// The join of one session. If that session is lost, the stream drops the futures of this type.
#[derive(Clone)]
pub(super) struct Join {
    pub(super) permits: Arc<Permits>,
    pub(super) socket: Socket,
    pub(super) session: SessionNumber,
    pub(super) rooms: Vec<String>,
    pub(super) provider: Option<TokenProvider>,
}

impl Join {
    pub(super) async fn run(self, options: JoinOptions) -> JoinResult {
        self.retry(options, &self.permits.joins, || true).await
    }

    /// Joins again after half of each token's time, and at once if the token is unknown. Returns
    /// when a token could not be replaced in time, so that the session may have left the room.
    pub(super) async fn renew(self, mut token: Option<String>) {
        let core = self.socket.core();
        // A renewal has no starting point, so it must not enter a room that the session has left.
        let is_member = || self.rooms.iter().all(|room| core.is_still_in(room));
        loop {
            let expiry = token.as_ref().and_then(|it| claim(it, "exp")?.as_f64());
            let left = expiry.map_or(LIFETIME_MAX_S, |at| at + LEEWAY_S - core.server_time_s());
            let lifetime = Duration::from_secs_f64(left.clamp(LIFETIME_MIN_S, LIFETIME_MAX_S));
            let renewal = async {
                if token.is_some() {
                    sleep(lifetime / 2).await;
                }
                self.retry(JoinOptions::new(), &self.permits.renewals, is_member)
                    .await
            };
            let Ok(Ok((_, renewed))) = timeout(lifetime, renewal).await else {
                return;
            };
            token = renewed;
        }
    }

    async fn retry(
        &self,
        mut options: JoinOptions,
        permits: &Semaphore,
        may_send: impl Fn() -> bool,
    ) -> JoinResult {
        let pubsub = self.socket.pubsub().patient();
        let (mut backoff, mut stale) = (Backoff::new(RETRY_BACKOFF), 0);
        loop {
            if let (Some(provider), None) = (&self.provider, &options.token) {
                // In a task, so that a slow application cannot make the provider time out.
                let task = tokio::spawn(self.clone().fetch_token(provider.clone()));
                let token = AbortOnDropHandle::new(task)
                    .await
                    .map_err(|error| PubsubError::new(ErrorCode::Unavailable, error.to_string()))?;
                options.token = Some(token?);
            }
            let permit = permits.acquire().await;
            if !may_send() {
                drop(permit);
                sleep(backoff.next_delay(rand::random())).await;
                continue;
            }
            let (joined, retry_after) = pubsub
                .join_in(Some(self.session), &self.rooms, &options)
                .await;
            drop(permit);
            let error = match joined {
                Ok(joined) => return Ok((joined, options.token)),
                Err(error) => error,
            };
            match error.code.as_str() {
                // Without the `history` permission, the subscription continues after a gap.
                "forbidden" if options.after.is_some() => options.after = None,
                "token_expired" | "token_revoked" if stale < STALE_RETRIES_MAX => {
                    stale += 1;
                    options.token = None;
                    sleep(STALE_PAUSE).await;
                }
                _ if error.is_temporary() => {
                    // During a long outage, even a fresh token expires.
                    stale = 0;
                    sleep(backoff.delay_after(retry_after, rand::random())).await;
                }
                _ => return Err(error),
            }
        }
    }

    /// Calls the provider until it returns a token or denies the room.
    async fn fetch_token(self, provider: TokenProvider) -> Result<String, PubsubError> {
        let (policy, rooms) = (self.socket.core().retry_policy, &self.rooms);
        let mut backoff = Backoff::new(policy.backoff);
        loop {
            let permit = self.permits.fetches.acquire().await;
            match call_provider(async { provider().await }, policy.timeout).await {
                Ok(Some(token)) => return Ok(token),
                Ok(None) => {
                    let message = format!("the provider has returned no room token for {rooms:?}");
                    return Err(PubsubError::new(ErrorCode::Forbidden, message));
                }
                Err(error) => tracing::warn!(?rooms, %error, "room token provider failed"),
            }
            drop(permit);
            sleep(backoff.next_delay(rand::random())).await;
        }
    }
}

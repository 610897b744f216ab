//! Retries a publish under one idempotency key, across reconnects.

use std::time::Duration;

use tokio::time::{Instant, sleep, timeout, timeout_at};

use crate::backoff::{Backoff, BackoffOptions};
use crate::event::Args;
use crate::pubsub::response::Response;
use crate::pubsub::{ErrorCode, Publish, Published, Pubsub, PubsubError};
use crate::resume::SessionNumber;

/// The delays between the attempts of a request.
pub(crate) const RETRY_BACKOFF: BackoffOptions = BackoffOptions {
    initial: Duration::from_millis(20),
    max: Duration::from_secs(2),
    jitter: 0.5,
};

/// A publish that takes longer logs a warning. An election or a reconnect takes less time.
const LONG_WAIT: Duration = Duration::from_secs(5);

/// What the failed attempts of a publish have shown.
#[derive(Default)]
struct Attempts {
    /// The session in which an attempt may have been applied.
    uncertain_in: Option<SessionNumber>,
    last_error: Option<PubsubError>,
}

impl Pubsub {
    /// Publishes an event exactly once. After a lost connection or a temporary error, the client
    /// repeats the publish with the same idempotency key, which is random unless `target` has one.
    ///
    /// Concurrent calls can overtake each other. To keep an order, await each call.
    ///
    /// A call that waits for more than five seconds logs a warning through `tracing`.
    ///
    /// # Errors
    /// [`ErrorCode::UnknownOutcome`] if an attempt may have been applied, and then the
    /// [retry timeout](Pubsub::with_retry_timeout) expired or the session was lost. After any other
    /// error, the event was not published. A volatile target is [`ErrorCode::Invalid`].
    pub async fn publish_with_retry(
        &self,
        target: impl Into<Publish>,
        event: &str,
        args: impl Into<Args>,
    ) -> Result<Published, PubsubError> {
        let request = target.into().keyed()?.request(event, args.into());
        let mut attempts = Attempts::default();
        let mut error = match timeout(self.retry_timeout, self.retry(&request, &mut attempts)).await
        {
            Ok(Ok(published)) => return Ok(published),
            Ok(Err(error)) => error,
            Err(_elapsed) => attempts.last_error.unwrap_or_else(|| {
                let message = format!("not acknowledged within {:?}", self.retry_timeout);
                PubsubError::new(ErrorCode::Unavailable, message)
            }),
        };
        if attempts.uncertain_in.is_some() {
            error.code = ErrorCode::UnknownOutcome;
        }
        Err(error)
    }

    async fn retry(
        &self,
        request: &Args,
        attempts: &mut Attempts,
    ) -> Result<Published, PubsubError> {
        let mut backoff = Backoff::new(RETRY_BACKOFF);
        let login = self.socket.core().login();
        let long_at = Instant::now() + LONG_WAIT;
        loop {
            let session = match timeout_at(long_at, self.connected_session()).await {
                Ok(session) => session?,
                Err(_elapsed) => {
                    self.log_wait("the socket is not connected");
                    self.connected_session().await?
                }
            };
            if !self.socket.core().is_user_of(login) {
                let message = "the socket's user changed before the publish was acknowledged";
                return Err(PubsubError::new(ErrorCode::Unavailable, message));
            }
            let before = attempts.uncertain_in.replace(session);
            // The keys of a client without an identity are scoped to its session.
            if before.is_some_and(|before| before != session) {
                let message = "the session was lost before the publish was acknowledged";
                return Err(PubsubError::new(ErrorCode::UnknownOutcome, message));
            }
            let (response, retry_after) = self
                .attempt(Some(session), "publish", request.clone())
                .await;
            let error = match response {
                Ok(response) => return Ok(response.published()),
                Err(error) => error,
            };
            if !matches!(
                error.code.as_str(),
                "unknown_outcome" | "timeout" | "internal"
            ) {
                attempts.uncertain_in = before;
            }
            if !error.is_temporary() {
                return Err(error);
            }
            let delay = backoff.delay_after(retry_after, rand::random());
            if Instant::now() + delay >= long_at {
                self.log_wait(&error.to_string());
            }
            attempts.last_error = Some(error);
            sleep(delay).await;
        }
    }

    /// Logs at most one warning per socket and [`LONG_WAIT`], however many publishes wait.
    fn log_wait(&self, cause: &str) {
        let mut logged_at = self.socket.core().wait_logged_at.lock();
        if logged_at.is_some_and(|at| at.elapsed() < LONG_WAIT) {
            return;
        }
        *logged_at = Some(Instant::now());
        drop(logged_at);
        let namespace = self.socket.namespace();
        tracing::warn!(namespace, cause, "a publish is delayed, and is retried");
    }

    /// Sends a request once. Also returns the server's retry time, which a [`PubsubError`] lacks.
    pub(super) async fn attempt(
        &self,
        session: Option<SessionNumber>,
        event: &str,
        args: Args,
    ) -> (Result<Response, PubsubError>, Option<Duration>) {
        let response = self.send(session, event, args).await;
        let time = response.as_ref().ok().and_then(retry_after);
        (response.and_then(Response::read), time)
    }

    /// Waits until the socket is connected. Fails if it has stopped trying.
    pub(super) async fn connected_session(&self) -> Result<SessionNumber, PubsubError> {
        match self.socket.connected().await {
            Ok(_) => Ok(self.socket.core().session()),
            Err(error) => Err(PubsubError::new(ErrorCode::Unavailable, error.to_string())),
        }
    }
}

fn retry_after(response: &Args) -> Option<Duration> {
    let ms = response.values().first()?["error"]["retry_after_ms"].as_u64();
    ms.map(Duration::from_millis)
}

//! Retries a publish under one idempotency key, across reconnects.

use std::pin::pin;
use std::time::Duration;

use futures_util::FutureExt;
use tokio::time::{Instant, sleep_until, timeout_at};

use crate::backoff::{Backoff, BackoffOptions};
use crate::event::Args;
use crate::pubsub::response::Response;
use crate::pubsub::{ErrorCode, Publish, Published, Pubsub, PubsubError};
use crate::resume::SessionNumber;
use crate::socket::deadline_after;

/// The delays between the attempts of a request.
pub(crate) const RETRY_BACKOFF: BackoffOptions = BackoffOptions {
    initial: Duration::from_millis(20),
    max: Duration::from_secs(2),
    jitter: 0.5,
};

/// A publish that takes longer logs a warning. An election or a reconnect takes less time.
const LONG_WAIT: Duration = Duration::from_secs(5);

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
        let mut uncertain_in = None;
        let mut outcome = self.retry(&request, &mut uncertain_in).await;
        if let (Err(error), Some(_)) = (&mut outcome, uncertain_in) {
            error.code = ErrorCode::UnknownOutcome;
        }
        outcome
    }

    /// Sets `uncertain_in` to the session in which an attempt may have been applied.
    async fn retry(
        &self,
        request: &Args,
        uncertain_in: &mut Option<SessionNumber>,
    ) -> Result<Published, PubsubError> {
        let mut backoff = Backoff::new(RETRY_BACKOFF);
        let login = self.socket.core().login();
        let long_at = Instant::now() + LONG_WAIT;
        let deadline = deadline_after(self.retry_timeout);
        let message = format!("not sent within {:?}", self.retry_timeout);
        let mut error = PubsubError::new(ErrorCode::Unavailable, message);
        loop {
            let connecting = timeout_at(deadline, self.connected_session());
            let connecting = self.log_after(long_at, "the socket is not connected", connecting);
            let Ok(session) = connecting.await else { break };
            let session = session?;
            if !self.socket.core().is_user_of(login) {
                let message = "the socket's user changed before the publish was acknowledged";
                return Err(PubsubError::new(ErrorCode::Unavailable, message));
            }
            let before = uncertain_in.replace(session);
            // The keys of a client without an identity are scoped to its session.
            if before.is_some_and(|before| before != session) {
                let message = "the session was lost before the publish was acknowledged";
                return Err(PubsubError::new(ErrorCode::UnknownOutcome, message));
            }
            // An attempt gets all of the time. A repetition on the same connection would queue
            // after it, and a backlog of repetitions would never drain.
            let pubsub = self.clone().with_timeout(deadline - Instant::now());
            let attempt = pubsub.attempt(Some(session), "publish", request.clone());
            let cause = "the server has not acknowledged it yet";
            let sent_at = Instant::now();
            let (response, retry_after) = self.log_after(sent_at + LONG_WAIT, cause, attempt).await;
            error = match response {
                Ok(response) => return Ok(response.published()),
                Err(error) => error,
            };
            let retry_at = deadline_after(backoff.delay_after(retry_after, rand::random()));
            let mut reserve = Duration::ZERO;
            if !matches!(
                error.code.as_str(),
                "unknown_outcome" | "timeout" | "internal"
            ) {
                *uncertain_in = before;
                // An attempt without time for its response would make a certain failure unknown.
                reserve = (2 * sent_at.elapsed()).min(self.retry_timeout / 4);
            }
            if !error.is_temporary() || deadline.duration_since(retry_at) <= reserve {
                break;
            }
            if retry_at >= long_at {
                self.log_wait(&error.to_string());
            }
            sleep_until(retry_at).await;
        }
        Err(error)
    }

    /// Waits for `future`, and logs `cause` if that lasts beyond `long_at`.
    async fn log_after<F: Future>(&self, long_at: Instant, cause: &str, future: F) -> F::Output {
        let mut future = pin!(future);
        if let Ok(output) = timeout_at(long_at, &mut future).await {
            return output;
        }
        self.log_wait(cause);
        future.await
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

    /// Like [`Pubsub::send`]. Also returns the server's retry time, which a [`PubsubError`] lacks.
    pub(super) fn attempt(
        &self,
        session: Option<SessionNumber>,
        event: &str,
        args: Args,
    ) -> impl Future<Output = (Result<Response, PubsubError>, Option<Duration>)> + use<> {
        self.send(session, event, args).map(|response| {
            let time = response.as_ref().ok().and_then(retry_after);
            (response.and_then(Response::read), time)
        })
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

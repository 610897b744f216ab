//! Sets the socket's status, and restores it in a new session.

use serde_json::Value;
use tokio::time::sleep;

use crate::backoff::Backoff;
use crate::pubsub::{ErrorCode, Pubsub, PubsubError, RETRY_BACKOFF};
use crate::resume::SessionNumber;

impl Pubsub {
    /// Sets the status that member lists show for this socket. Null removes it. The status ends
    /// with the session, unless the subscription has a
    /// [`status`](crate::SubscriptionBuilder::status).
    ///
    /// # Errors
    /// See [`Pubsub::join`].
    pub async fn set_status(&self, status: impl Into<Value>) -> Result<(), PubsubError> {
        let status: Value = status.into();
        let login = self.socket.core().login();
        let restored = match self.socket.core().status.get() {
            Some(restored) => Some(restored.lock().await),
            None => None,
        };
        if !self.socket.core().is_user_of(login) {
            let message = "the socket's user changed before the status was sent";
            return Err(PubsubError::new(ErrorCode::Unavailable, message));
        }
        self.request("status", status.clone().into()).await?;
        if let Some(mut restored) = restored {
            *restored = (login, status);
        }
        Ok(())
    }

    /// Sets the latest status in `session`, and retries after temporary errors.
    pub(crate) async fn restore_status(self, session: SessionNumber) -> Result<(), PubsubError> {
        let Some(status) = self.socket.core().status.get() else {
            return Ok(());
        };
        let mut backoff = Backoff::new(RETRY_BACKOFF);
        loop {
            let (response, retry_after) = {
                let (login, status) = &*status.lock().await;
                if !self.socket.core().is_user_of(*login) {
                    return Ok(());
                }
                self.attempt(Some(session), "status", status.clone().into())
                    .await
            };
            match response {
                Err(error) if error.is_temporary() => {
                    sleep(backoff.delay_after(retry_after, rand::random())).await;
                }
                outcome => return outcome.map(drop),
            }
        }
    }
}

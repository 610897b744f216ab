//! Sets the socket's status, and restores it in a new session.
//!
//! The send queue orders the requests, so no call waits for another call.

use std::collections::VecDeque;

use serde_json::Value;
use tokio::time::sleep;

use crate::backoff::Backoff;
use crate::pubsub::{Pubsub, PubsubError, RETRY_BACKOFF};
use crate::resume::SessionNumber;
use crate::socket_core::Login;

/// A dropped call never finishes its status. An older one matters only if all newer ones fail.
const UNFINISHED_MAX: usize = 16;

#[derive(Clone)]
struct Status {
    /// Orders the calls.
    number: u64,
    login: Login,
    value: Value,
}

/// The statuses that a new session may get.
pub(crate) struct Statuses {
    accepted: Status,
    /// Oldest first. All are newer than `accepted`.
    unfinished: VecDeque<Status>,
    calls: u64,
}

impl Statuses {
    pub(crate) fn new(login: Login, value: Value) -> Self {
        Self {
            accepted: Status {
                number: 0,
                login,
                value,
            },
            unfinished: VecDeque::new(),
            calls: 0,
        }
    }

    fn start(&mut self, login: Login, value: Value) -> Status {
        self.calls += 1;
        let status = Status {
            number: self.calls,
            login,
            value,
        };
        if self.unfinished.len() == UNFINISHED_MAX {
            self.unfinished.pop_front();
        }
        self.unfinished.push_back(status.clone());
        status
    }

    fn finish(&mut self, status: Status, is_accepted: bool) {
        self.unfinished.retain(|it| it.number != status.number);
        if is_accepted && status.number > self.accepted.number {
            self.unfinished.retain(|it| it.number > status.number);
            self.accepted = status;
        }
    }
}

impl Pubsub {
    /// Sets the status that member lists show for this socket. Null removes it. The status ends
    /// with the session, unless the subscription has a
    /// [`status`](crate::SubscriptionBuilder::status).
    ///
    /// # Errors
    /// See [`Pubsub::join`].
    pub async fn set_status(&self, status: impl Into<Value>) -> Result<(), PubsubError> {
        let (value, core) = (status.into(), self.socket.core());
        let Some(statuses) = core.status.get() else {
            return self.request("status", value.into()).await.map(drop);
        };
        let (status, attempt) = {
            let mut statuses = statuses.lock();
            let status = statuses.start(core.login(), value.clone());
            (status, self.attempt(None, "status", value.into()))
        };
        let outcome = attempt.await.0.map(drop);
        statuses.lock().finish(status, outcome.is_ok());
        outcome
    }

    /// Sets the latest status in `session`, and retries after temporary errors.
    pub(crate) async fn restore_status(self, session: SessionNumber) -> Result<(), PubsubError> {
        let Some(statuses) = self.socket.core().status.get() else {
            return Ok(());
        };
        let mut backoff = Backoff::new(RETRY_BACKOFF);
        loop {
            let (status, is_unfinished, attempt) = {
                let statuses = statuses.lock();
                let unfinished = statuses.unfinished.back();
                let status = unfinished.unwrap_or(&statuses.accepted).clone();
                if !self.socket.core().is_user_of(status.login) {
                    return Ok(());
                }
                let attempt = self.attempt(Some(session), "status", status.value.clone().into());
                (status, unfinished.is_some(), attempt)
            };
            match attempt.await {
                (Err(error), retry_after) if error.is_temporary() => {
                    sleep(backoff.delay_after(retry_after, rand::random())).await;
                }
                // That error belongs to the call of `set_status`, not to the subscription.
                (Err(_), _) if is_unfinished => statuses.lock().finish(status, false),
                (outcome, _) => {
                    statuses.lock().finish(status, outcome.is_ok());
                    return outcome.map(drop);
                }
            }
        }
    }
}
